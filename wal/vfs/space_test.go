package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestCapacity(t *testing.T) {
	for name, c := range map[string]struct {
		st         unix.Statfs_t
		size, free int64
	}{
		"virtiofs":  {unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096, Blocks: 4, Bavail: 1}, 16384, 4096},
		"no Frsize": {unix.Statfs_t{Bsize: 512, Blocks: 4}, 2048, 0},
		"no blocks": {unix.Statfs_t{Bsize: 512}, unlimitedBytes, unlimitedBytes},
		"8 EiB":     {unix.Statfs_t{Frsize: 1 << 20, Blocks: 1 << 43, Bavail: 1 << 43}, unlimitedBytes, unlimitedBytes},
	} {
		if size, free := capacity(&c.st); size != c.size || free != c.free {
			t.Errorf("%s: %d of %d bytes are free, want %d of %d", name, free, size, c.free, c.size)
		}
	}
}
