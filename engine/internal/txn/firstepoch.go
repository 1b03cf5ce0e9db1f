//go:build !seeded

package txn

// firstEpoch is the epoch of a new producer id.
const firstEpoch = 0
