package partition

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"

	"dyno/engine/ids"
)

// Log compaction runs only on the leader, and Raft replicates its result (clean.go). The result is a generation: the
// records below an offset, the horizon, that are still needed. A generation is appended to the log in pieces, each in
// one carrier. Applying the last piece makes the generation current on each replica, at the same log index. Reads
// below the horizon then go to the pieces, and all entries that hold older versions of those offsets are obsolete.
//
// A replica therefore never cleans on its own. It either receives every entry, or a snapshot that replaces all of its
// data. So it cannot miss a tombstone and keep the record that the tombstone has deleted, however long it was away.
//
// The body of a piece is a sequence of cleaned batches. Each batch is preceded by the time at which it was first
// cleaned (8 bytes, in ms), from which the retention of its tombstones runs. A cleaned batch keeps its base offset, its
// leader epoch and its codec, has no producer, and ends with its last remaining record.

// generation is the immutable index of a generation.
type generation struct {
	horizon ids.Offset // 0 if the partition was never cleaned
	pieces  []piece
	// tombstoneMS is when the oldest tombstone was first cleaned, or 0 if the generation has no tombstone to remove.
	tombstoneMS int64
}

// piece locates one part of a generation. The piece holds the records between the end of the previous piece and its
// own end.
type piece struct {
	index ids.LogIndex
	end   ids.Offset
	maxMS int64
	bytes int64
}

const cleanedAtBytes = 8

// addPiece adds a piece to the unfinished generation. A first piece abandons any earlier unfinished generation. The
// caller holds p.mu.
func (p *Partition) addPiece(index ids.LogIndex, c *carrier, bytes int) {
	if c.kind&carriesFirst != 0 {
		p.unfinished = nil
	} else if len(p.unfinished) == 0 || c.number != uint16(len(p.unfinished)) {
		p.unfinished = nil // a piece is missing, so the generation must never become current
		return
	}
	p.unfinished = append(p.unfinished, piece{index, c.end, c.low, int64(bytes)})
	if c.kind&carriesLast == 0 {
		return
	}
	if c.end >= p.generation.horizon {
		if c.end > p.generation.horizon {
			p.dirtyBytes = int64(p.index.end-c.end) * int64(c.bytesPerOffset)
		}
		p.generation = &generation{c.end, slices.Clip(p.unfinished), int64(c.tombstoneS) * 1000}
		p.aborted.cut(c.end)
	}
	p.unfinished = nil
}

// liveStart returns the first offset that is read from the producers' own batches. The caller holds p.mu.
func (p *Partition) liveStart() ids.Offset { return max(p.start, p.generation.horizon) }

func (p *Partition) current() *generation {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.generation
}

// from returns the pieces that end after the given offset.
func (g *generation) from(offset ids.Offset) []piece {
	return g.pieces[sort.Search(len(g.pieces), func(i int) bool { return g.pieces[i].end > offset }):]
}

func (g *generation) bytesFrom(offset ids.Offset) (bytes int64) {
	for _, piece := range g.from(offset) {
		bytes += piece.bytes
	}
	return bytes
}

// Generation identifies the current result of log compaction. Replicas with the same Generation hold the same batches.
type Generation struct {
	// Horizon is the offset below which the log is compacted. It is 0 if the partition was never cleaned.
	Horizon ids.Offset
	// First is the log index of the generation's first entry. Earlier entries that end at or below the horizon are
	// obsolete.
	First ids.LogIndex
}

// Generation returns the current result of log compaction. It is safe for concurrent use.
func (p *Partition) Generation() Generation {
	if g := p.current(); g.horizon > 0 {
		return Generation{g.horizon, g.pieces[0].index}
	}
	return Generation{}
}

// eachCleaned calls the callback for each batch of a piece that ends after the given offset, until the callback returns
// false. It may read the disk.
func (p *Partition) eachCleaned(at piece, from ids.Offset, each func(b []byte, cleanedMS int64) bool) error {
	body, err := p.readBody(at.index)
	for err == nil && len(body) > 0 {
		size := 0
		if len(body) >= cleanedAtBytes+headerBytes {
			size = readInfo(body[cleanedAtBytes:]).Bytes
		}
		if size < headerBytes || size > len(body)-cleanedAtBytes {
			return fmt.Errorf("%w: log entry %d holds an incomplete batch", ErrDamaged, at.index)
		}
		end := cleanedAtBytes + size
		if b := body[cleanedAtBytes:end:end]; endOffset(b) > from && !each(b, int64(binary.BigEndian.Uint64(body))) {
			break
		}
		body = body[end:]
	}
	return err
}

// readCleaned reads from the generation, as Read does. If the offset has no record any more, the first batch begins
// after the offset. The result ends at the horizon at the latest.
func (p *Partition) readCleaned(g *generation, args ReadArgs, limit ids.Offset, res *ReadResult) error {
	for _, piece := range g.from(args.Offset) {
		if res.Bytes > 0 && int64(args.MaxBytes-res.Bytes) < piece.bytes {
			break // the next read would have to fetch the piece again
		}
		full := false
		err := p.eachCleaned(piece, args.Offset, func(b []byte, _ int64) bool {
			full = baseOffset(b) >= limit || res.Bytes+len(b) > args.MaxBytes && (!args.One || res.Bytes > 0)
			if !full {
				res.Batches, res.Bytes = append(res.Batches, b), res.Bytes+len(b)
			}
			return !full
		})
		if err != nil && res.Bytes == 0 {
			return err
		}
		if int64(res.Bytes) < piece.bytes/2 { // A small response must not keep the whole piece in memory.
			for i, b := range res.Batches {
				res.Batches[i] = slices.Clone(b)
			}
		}
		if full || err != nil {
			break
		}
	}
	return nil
}

// cleanedByTime searches the generation as ByTime does.
func (p *Partition) cleanedByTime(g *generation, ms int64, from ids.Offset) (found TimedOffset, ok bool, err error) {
	for _, piece := range g.from(from) {
		if piece.maxMS < ms {
			continue
		}
		err = p.eachCleaned(piece, from, func(b []byte, _ int64) bool {
			if readInfo(b).MaxTimestampMS >= ms {
				found, ok = firstAt(b, ms, from)
			}
			return !ok
		})
		if ok || err != nil {
			break
		}
	}
	return found, ok, err
}

// cleanedMaxTime searches the generation as MaxTime does.
func (p *Partition) cleanedMaxTime(g *generation, from ids.Offset) (best TimedOffset, err error) {
	best = noOffset
	pieces := g.from(from)
	// The first piece is always searched, because its largest timestamp may be below the log start.
	if len(pieces) > 2 {
		largest := 1
		for i := 2; i < len(pieces); i++ {
			if pieces[i].maxMS > pieces[largest].maxMS {
				largest = i
			}
		}
		pieces = []piece{pieces[0], pieces[largest]}
	}
	for i := 0; i < len(pieces) && err == nil; i++ {
		err = p.eachCleaned(pieces[i], from, func(b []byte, _ int64) bool {
			if best.Offset < 0 || readInfo(b).MaxTimestampMS > best.TimestampMS {
				best = later(best, newest(b, from))
			}
			return true
		})
	}
	return best, err
}

// later returns the record with the larger timestamp, or a on a tie. An offset of -1 means no record.
func later(a, b TimedOffset) TimedOffset {
	if b.Offset >= 0 && (a.Offset < 0 || b.TimestampMS > a.TimestampMS) {
		return b
	}
	return a
}

// withGeneration turns the list of the log's files into the list that retention needs for a compacted log: the pieces
// of the generation, followed by the files above the horizon. The first of those files may also hold obsolete batches,
// so their sizes are scaled to add up to the uncleaned bytes at most.
func (p *Partition) withGeneration(files []LogFile) (out []LogFile) {
	p.mu.Lock()
	g, start, dirty := p.generation, p.start, p.dirtyBytes
	p.mu.Unlock()
	if g.horizon <= start {
		return files
	}
	for _, piece := range g.from(start) {
		out, start = append(out, LogFile{start, piece.end, piece.maxMS, piece.bytes}), piece.end
	}
	files = slices.DeleteFunc(files, func(f LogFile) bool { return f.End <= g.horizon })
	var stored int64
	for _, f := range files {
		stored += f.Bytes
	}
	for _, f := range files {
		f.Base = max(f.Base, g.horizon)
		f.Bytes = int64(float64(f.Bytes) * min(1, float64(dirty)/float64(max(stored, 1))))
		out = append(out, f)
	}
	return out
}
