//go:build race

package grpctransport

// raceEnabled is true under the race detector, which makes sync.Pool drop items at random.
const raceEnabled = true
