package wal

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"dyno/internal/diskreserve"
	"dyno/internal/indexcache"
	"dyno/internal/iosched"
	"dyno/wal/vfs"
)

const (
	segmentBytesMin = 64 << 10
	// segmentBytesMax is the largest allowed segment size. A limit is needed because positions are stored in 32 bits,
	// in units of 8 bytes, and because recovery holds the scan result of a whole segment in memory.
	segmentBytesMax = 1 << 30
	writeBytesMin   = 64 << 10
	pageBytes       = 4096
	// copyBytesMax is the size of the largest record that is copied into the frame buffer if Options.Buffered is set. A
	// larger payload is written directly from the caller's memory.
	copyBytesMax = 4 << 10
)

func (o *Options) setDefaults() {
	o.FS = cmp.Or(o.FS, vfs.OS())
	o.SegmentBytes = cmp.Or(o.SegmentBytes, 64<<20)
	o.QueueBytesMax = cmp.Or(o.QueueBytesMax, o.reserves().QueueBytes())
	o.WriteBytesMax = cmp.Or(o.WriteBytesMax, 12<<20)
	o.HeadsBytesMax = cmp.Or(o.HeadsBytesMax, 128<<20)
	o.SpareSegments = cmp.Or(o.SpareSegments, 2)
	o.RecycleMax = cmp.Or(o.RecycleMax, 4)
	o.confirmAfter = cmp.Or(o.confirmAfter, 50*time.Millisecond)
	o.overlapBytesMin = cmp.Or(o.overlapBytesMin, overlapBytesMin)
	if o.Scheduler == nil {
		o.Scheduler = iosched.New(iosched.Limits{})
	}
	if o.Indexes == nil {
		o.Indexes = indexcache.New(indexesBytesDefault)
	}
	if o.Notice == nil {
		o.Notice = func(Notice) {}
	}
	if o.Progress == nil {
		o.Progress = func(int64, int64) {}
	}
}

func (o *Options) reserves() diskreserve.Plan { return diskreserve.Plan{SegmentBytes: o.SegmentBytes} }

func (o *Options) validate() error {
	switch {
	case o.Dir == "":
		return fmt.Errorf("wal: Options.Dir is required")
	case o.Salvage && o.ReadOnly:
		return fmt.Errorf("wal: Options.Salvage cannot be combined with Options.ReadOnly")
	case o.SegmentBytes < segmentBytesMin || o.SegmentBytes > segmentBytesMax || o.SegmentBytes%pageBytes != 0:
		return fmt.Errorf("wal: SegmentBytes is %d, but must be a multiple of %d and between %d and %d",
			o.SegmentBytes, pageBytes, segmentBytesMin, segmentBytesMax)
	case o.SpareSegments < 1 || o.RecycleMax < 0:
		return fmt.Errorf("wal: SpareSegments (%d) must be at least 1, and RecycleMax (%d) must not be negative",
			o.SpareSegments, o.RecycleMax)
	case int(o.Space) >= len(spaceNames):
		return fmt.Errorf("wal: Space is %d, but must be one of %s", uint8(o.Space), strings.Join(spaceNames[:], ", "))
	case o.HeadBytes < 0 || o.HeadBytes > math.MaxUint8:
		return fmt.Errorf("wal: HeadBytes is %d, but must be between 0 and %d", o.HeadBytes, math.MaxUint8)
	case o.QueueBytesMax < 1 || o.WriteBytesMax < writeBytesMin:
		return fmt.Errorf("wal: QueueBytesMax (%d) must be positive, and WriteBytesMax (%d) must be at least %d",
			o.QueueBytesMax, o.WriteBytesMax, writeBytesMin)
	}
	return nil
}
