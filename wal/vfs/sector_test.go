package vfs

import (
	"bytes"
	"os"
	"path"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSectorOf(t *testing.T) {
	for _, c := range []struct {
		name, minimumIO string
		offset, memory  uint32
		want            int64
	}{
		{"small sectors", "512\n", 512, 512, 512},
		{"emulated small sectors", "4096\n", 512, 512, DirectAlign},
		{"RAID", "524288\n", 512, 512, DirectAlign},
		{"encrypted file", "512\n", 4096, 512, DirectAlign},
		{"memory in pages", "512\n", 512, 4096, DirectAlign},
		{"old kernel, or no direct I/O", "512\n", 0, 0, DirectAlign},
		{"no answer", "", 512, 512, DirectAlign},
	} {
		disk := t.TempDir()
		for _, dir := range []string{"queue", "partition"} {
			if err := os.Mkdir(path.Join(disk, dir), dirMode); err != nil {
				t.Fatal(err)
			}
		}
		if err := os.WriteFile(path.Join(disk, "queue/minimum_io_size"), []byte(c.minimumIO), fileMode); err != nil {
			t.Fatal(err)
		}
		st := unix.Statx_t{Mask: unix.STATX_DIOALIGN, Dio_offset_align: c.offset, Dio_mem_align: c.memory}
		for _, device := range []string{disk, path.Join(disk, "partition")} {
			if got := sectorOf(device, &st); got != c.want {
				t.Errorf("%s, %s: the sector has %d bytes, want %d", c.name, device, got, c.want)
			}
		}
	}
}

func TestWriteOfOneSector(t *testing.T) {
	f, err := OS().Create(path.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	want, sector := Aligned(2*DirectAlign), f.(*osFile).SectorBytes()
	if _, err := f.WriteDirect(want, 0); err != nil {
		t.Fatal(err)
	}
	copy(want[sector:], "changed")
	if _, err := f.WriteDirect(want[sector:2*sector], sector); err != nil {
		t.Fatal(err)
	}
	got := Aligned(len(want))
	if _, err := f.ReadDirect(got, 0); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the file differs after a write of %d bytes (error: %v)", sector, err)
	}
}
