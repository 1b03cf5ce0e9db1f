package reclaim

import "slices"

// A compacted partition may hold some garbage regardless of its size: its recent records, the uncleaned records that
// are too few for a round, and the obsolete entries that are cheaper to free later. The sum of such an allowance over
// all partitions would grow with their number, so each allowance is also limited for the whole node.

// allowanceDivisor divides the space that a node has left to give the limit of one allowance for the whole node.
const allowanceDivisor = 8

// fairShare returns how much of the total each of the demands may take. A small demand is met in full, and the large
// demands get equal shares of the rest. fairShare sorts the demands.
func fairShare(total int64, demands []int64) int64 {
	slices.Sort(demands)
	for i, demand := range demands {
		if share := total / int64(len(demands)-i); demand > share || i == len(demands)-1 {
			return share
		}
		total -= demand
	}
	return total
}
