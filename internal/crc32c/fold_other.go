//go:build !amd64

package crc32c

func updateBlocks(crc uint32, p []byte) (sum uint32, rest []byte) { return crc, p }
