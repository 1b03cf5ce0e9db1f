package datadir

import (
	"errors"
	"testing"

	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

func TestBlocksOfARealDisk(t *testing.T) {
	d := &Dir{FS: vfs.Scheduled(vfs.OS(), iosched.New(iosched.Limits{}), iosched.Metadata), Path: t.TempDir()}
	const size = 40_000
	blocks := d.Blocks()
	if blocks.Bytes == 0 || (size+blocks.Padding(1, size))%blocks.Bytes != 0 {
		t.Errorf("%+v pads %d bytes with %d bytes", blocks, size, blocks.Padding(1, size))
	}
}

func TestAbandonedFilesAreMeasured(t *testing.T) {
	disk := vfs.NewMem(1)
	d := &Dir{FS: disk, Path: "d"}
	d.meta.Store(&Meta{Life: 1})
	for _, dir := range []string{"d/wal", "d/partitions/p", "d/life-1/wal"} {
		if err := errors.Join(disk.MkdirAll(dir), WriteFile(disk, dir, "file", make([]byte, 1000))); err != nil {
			t.Fatal(err)
		}
	}
	if bytes := d.OldBytes(); bytes != 2000 {
		t.Errorf("the abandoned files take %d bytes, want 2000", bytes)
	}
	if err := disk.RemoveAll("d/wal"); err != nil || d.OldBytes() != 1000 {
		t.Errorf("without the old WAL, they take %d bytes, want 1000: %v", d.OldBytes(), err)
	}
}
