package crc32c

import "golang.org/x/sys/cpu"

const (
	// blockBytes is the size of the four registers that fold uses.
	blockBytes = 256
	// foldBytesMin is the size from which fold is faster than hash/crc32.
	foldBytesMin = 8 * blockBytes
)

var canFold = cpu.X86.HasAVX512F && cpu.X86.HasAVX512VPCLMULQDQ && cpu.X86.HasSSE42

// updateBlocks adds the whole blocks of a large input to the checksum, and returns the bytes that are left.
func updateBlocks(crc uint32, p []byte) (sum uint32, rest []byte) {
	if len(p) < foldBytesMin || !canFold {
		return crc, p
	}
	whole := len(p) - len(p)%blockBytes
	return ^fold(^crc, p[:whole]), p[whole:]
}

// fold updates the checksum's register. The input has at least two blocks, and no partial block.
//
//go:noescape
func fold(register uint32, p []byte) uint32
