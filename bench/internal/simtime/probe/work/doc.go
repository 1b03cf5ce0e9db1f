// Package work counts what the broker's code does in a probe: statements with Go's coverage counters, and allocated and
// live objects with the counts of the seeded runtime. Libraries count too. The clients and the model do not, except for
// their statements in libraries that the broker also uses.
//
// The package also counts the calls of the disks by their callers, and records what goroutines can wait for.
//
// While the simulation runs, the package creates no map, because that would consume the seed's random numbers. Names
// are looked up at the end.
package work
