package wal_test

import (
	"testing"
	"time"

	"dyno/internal/iosched"
	"dyno/wal"
	"dyno/wal/vfs"
)

type smallSectors struct{ vfs.FS }

func (fs smallSectors) Create(name string) (vfs.File, error) { return withSectors(fs.FS.Create(name)) }
func (fs smallSectors) Open(name string) (vfs.File, error)   { return withSectors(fs.FS.Open(name)) }

type sectoredFile struct{ vfs.File }

func (sectoredFile) SectorBytes() int64 { return 512 }

func withSectors(f vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return sectoredFile{f}, nil
}

// onSmallSectors puts a log on a disk with sectors of 512 bytes, whose known limit is too high to delay anything.
func onSmallSectors(o wal.Options) wal.Options {
	o.Scheduler = iosched.New(iosched.Limits{BytesPerSecond: 1e11})
	o.FS = smallSectors{o.FS}
	return o
}

func TestWriteUnit(t *testing.T) {
	const records, recordBytes = 100, 200
	for name, c := range map[string]struct {
		change      func(*wal.Options)
		least, most int64 // the mean size of a write
	}{
		"limited disk":    {func(*wal.Options) {}, 512, 900},
		"no known limit":  {func(o *wal.Options) { o.Scheduler = nil }, 4096, 4500},
		"large sectors":   {func(o *wal.Options) { o.FS = vfs.NewMem(1) }, 4096, 4500},
		"unwritten space": {func(o *wal.Options) { o.Space = wal.SpaceAllocated }, 1000, 1500},
	} {
		o := wal.ConfirmAfter(onSmallSectors(small(vfs.NewMem(1), "/wal")), time.Hour)
		c.change(&o)
		l, err := wal.Open(o)
		if err != nil {
			t.Fatal(err)
		}
		done := make(chan error)
		for i := range uint64(records) {
			entry := wal.Record{Stream: 1, Kind: wal.KindEntry, Index: i + 1, Term: 1, Data: make([]byte, recordBytes)}
			a := wal.Append{Records: []wal.Record{entry}, Sync: true, Done: func(err error) { done <- err }}
			if err := l.Submit(&a); err != nil {
				t.Fatal(err)
			}
			if err := <-done; err != nil {
				t.Fatal(err)
			}
		}
		if mean := l.Stats().WrittenBytes / records; mean < c.least || mean > c.most {
			t.Errorf("%s: a record writes %d bytes, want %d to %d", name, mean, c.least, c.most)
		}
		if err := l.Close(); err != nil {
			t.Error(err)
		}
	}
}
