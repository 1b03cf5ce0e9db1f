// Package work counts what the broker's code does in a probe: statements with Go's coverage counters, and allocated and
// live objects with the counts of the seeded runtime. Libraries count too. The clients and the model do not, except for
// their statements in libraries that the broker also uses.
//
// While the simulation runs, the package uses no map, because a map would consume the seed's random numbers. Names are
// looked up at the end.
package work
