// Package crc32c computes the same checksums as hash/crc32 with the Castagnoli polynomial.
//
// Three brokers check a replicated record eight times: in its batch, at both ends of two peer connections, and in three
// WALs. On processors with AVX-512 and VPCLMULQDQ, this package takes about half the time of hash/crc32 for large
// inputs. Elsewhere it calls hash/crc32.
package crc32c

import "hash/crc32"

var table = crc32.MakeTable(crc32.Castagnoli)

// Checksum returns the checksum of p.
func Checksum(p []byte) uint32 { return Update(0, p) }

// Update returns the checksum of the bytes that gave crc, followed by p.
func Update(crc uint32, p []byte) uint32 {
	crc, rest := updateBlocks(crc, p)
	return crc32.Update(crc, table, rest)
}
