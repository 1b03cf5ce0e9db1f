package partition

import (
	"dyno/engine/ids"
	"dyno/engine/replica"
)

// Hot reads the recent log entries, which have not yet been moved from the WAL to the cold tier.
type Hot interface {
	// Read returns consecutive entries from [lo, hi), starting at lo. It returns at most maxBytes of data, but always
	// at least one entry. All requested entries have been applied, but the Raft worker may still be in the loop
	// iteration that applied them. Read may read the disk. It returns replica.ErrCompacted if lo was truncated from the
	// log. It is safe for concurrent use.
	Read(lo, hi ids.LogIndex, maxBytes int64) ([]replica.Entry, error)
}

// Cold is the cold tier: the files with the batches that were moved out of the log. engine/store's Log implements it.
// All methods are safe for concurrent use, and all except End and Start may read the disk. The checksums of returned
// batches are verified.
type Cold interface {
	// End returns the log index of the last stored entry (0 if none was ever stored) and the offset after the last
	// batch.
	End() (ids.LogIndex, ids.Offset)
	// Start returns the base offset of the first batch, or the end offset if there is none.
	Start() ids.Offset
	// ReadOffset returns up to maxBytes of whole batches, starting with the batch that contains the offset. If the last
	// argument is true, it returns the first batch even if that batch exceeds maxBytes. An empty result is not an
	// error.
	ReadOffset(offset ids.Offset, maxBytes int, one bool) ([][]byte, error)
	// ByTime returns the first batch that ends after the given offset and has a largest timestamp of at least ms. It
	// returns nil if there is no such batch.
	ByTime(ms int64, from ids.Offset) ([]byte, error)
	// MaxTime returns the batch with the largest timestamp among those that end after the given offset. On a tie it
	// returns the first such batch. It returns nil if no batch ends after the offset.
	MaxTime(from ids.Offset) ([]byte, error)
}

// BufferedHot is a Hot that can read from the disk into memory that the callback supplies.
type BufferedHot interface {
	ReadInto(lo, hi ids.LogIndex, maxBytes int64, alloc func(bytes int) []byte) ([]replica.Entry, error)
}

// BufferedCold is a Cold that can read from the disk into memory that the callback supplies.
type BufferedCold interface {
	ReadOffsetInto(offset ids.Offset, maxBytes int, one bool, alloc func(bytes int) []byte) ([][]byte, error)
}

// EntryReader is implemented by a cold tier that can return an entry by its log index. A partition that is compacted
// or has many aborted transactions needs such a cold tier.
type EntryReader interface {
	// ReadEntry returns the data of an entry, or nil if the entry has been deleted. It may read the disk.
	ReadEntry(index ids.LogIndex) ([]byte, error)
}

// hotTier is a Hot with its optional method.
type hotTier interface {
	Hot
	BufferedHot
}

// adaptHot supplies the optional method if h lacks it.
func adaptHot(h Hot) hotTier {
	if full, ok := h.(hotTier); ok {
		return full
	}
	return plainHot{h}
}

type plainHot struct{ Hot }

func (h plainHot) ReadInto(lo, hi ids.LogIndex, maxBytes int64, _ func(int) []byte) ([]replica.Entry, error) {
	return h.Read(lo, hi, maxBytes)
}

// coldTier is a Cold with all optional methods.
type coldTier interface {
	Cold
	EntryReader
	// ReadOffsetRange is like ReadOffsetInto, but may stop before the batch at the offset end. The callback may be nil.
	ReadOffsetRange(offset, end ids.Offset, maxBytes int, one bool, alloc func(bytes int) []byte) ([][]byte, error)
}

// adaptCold supplies the optional methods that c lacks. It returns nil if c is nil.
func adaptCold(c Cold) coldTier {
	if full, ok := c.(coldTier); ok || c == nil {
		return full
	}
	plain := plainCold{Cold: c}
	plain.buffered, _ = c.(BufferedCold)
	plain.entries, _ = c.(EntryReader)
	return plain
}

type plainCold struct {
	Cold
	buffered BufferedCold // may be nil
	entries  EntryReader  // may be nil
}

func (c plainCold) ReadOffsetRange(
	offset, _ ids.Offset, maxBytes int, one bool, alloc func(int) []byte,
) ([][]byte, error) {
	if c.buffered == nil || alloc == nil {
		return c.ReadOffset(offset, maxBytes, one)
	}
	return c.buffered.ReadOffsetInto(offset, maxBytes, one, alloc)
}

func (c plainCold) ReadEntry(index ids.LogIndex) ([]byte, error) {
	if c.entries == nil {
		return nil, errNoCold
	}
	return c.entries.ReadEntry(index)
}
