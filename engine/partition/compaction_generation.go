package partition

import (
	"encoding/binary"
	"fmt"
	"slices"
	"sort"
	"unsafe"

	"dyno/engine/ids"
)

// A generation says where the records below an offset, the horizon, are stored. It consists of pieces of three kinds:
//
//   - A carrier holds the records that compaction has kept. The producers' batches for those offsets are obsolete.
//   - The producers' original batches still serve the offsets, because they had little to remove. Such batches have no
//     transaction and no tombstone that is the last record of its key.
//   - The piece is empty.
//
// Each step of compaction (compaction_step.go) makes a new generation current, at the same log index on each replica. A
// replica therefore never cleans on its own. It applies every step, or a snapshot that replaces all of its data. So it
// cannot miss a tombstone and keep the record that the tombstone has deleted, however long it was away.
//
// The body of a piece's carrier is a sequence of cleaned batches. Each batch is preceded by the time at which it was
// first cleaned (8 bytes, in ms), from which the retention of its tombstones runs. A cleaned batch keeps its base
// offset, its leader epoch and its codec, has no producer, and ends with its last remaining record.

// generation is the immutable index of a generation.
type generation struct {
	horizon  ids.Offset // 0 if the partition was never cleaned
	pieces   []piece
	ranges   []checkedRange
	revision ids.LogIndex // see Generation.First
	steps    int64        // the number of steps in the latest term
	// A round has checked the offsets up to the cursor against the keys up to the target, where it ends.
	cursor, target ids.Offset
}

// piece locates the records between the end of the previous piece and its own end.
type piece struct {
	index ids.LogIndex // the carrier, or 0
	end   ids.Offset
	maxMS int64
	bytes int64
}

func (c *piece) original() bool { return c.index == 0 && c.bytes > 0 }
func (c *piece) empty() bool    { return c.bytes == 0 }

const cleanedAtBytes = 8

// wholeGeneration returns the result of a pass, which is one range.
func wholeGeneration(horizon ids.Offset, pieces []piece, tombstoneMS int64) *generation {
	g := &generation{horizon: horizon, pieces: slices.Clip(pieces)}
	if len(pieces) > 0 {
		g.revision = pieces[0].index
		g.ranges = []checkedRange{{end: horizon, tombstoneMS: tombstoneMS}}
	}
	return g
}

// tombstoneMS returns checkedRange.tombstoneMS for the result of a pass.
func (g *generation) tombstoneMS() int64 {
	if len(g.ranges) == 0 {
		return 0
	}
	return g.ranges[0].tombstoneMS
}

// addPiece adds a piece to the unfinished pass. A first piece abandons any earlier pass. The caller holds p.mu.
func (p *Partition) addPiece(next piece, c *carrier) {
	if c.kind&carriesFirst != 0 {
		p.unfinished = nil
	} else if len(p.unfinished) == 0 || c.number != uint16(len(p.unfinished)) {
		p.unfinished = nil // a piece is missing, so the generation must never become current
		return
	}
	p.unfinished = append(p.unfinished, next)
	if c.kind&carriesLast == 0 {
		return
	}
	if c.end >= p.generation.horizon && !p.stepped {
		if c.end > p.generation.horizon {
			p.dirtyBytes = int64(p.index.end-c.end) * int64(c.bytesPerOffset)
		}
		p.generation = wholeGeneration(c.end, p.unfinished, int64(c.tombstoneS)*1000)
		p.aborted.cut(c.end)
	}
	p.unfinished = nil
}

// firstOriginal returns the first offset from start on that the producers' own batches serve.
func (g *generation) firstOriginal(start ids.Offset) ids.Offset {
	for _, c := range g.from(start) {
		if c.original() {
			break
		}
		start = c.end
	}
	return start
}

// liveStart returns the first offset that compaction has not checked. The caller holds p.mu.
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
	// First increases whenever compaction changes a batch. After a pass it is the log index of the generation's first
	// entry, and earlier entries that end at or below the horizon are obsolete. For steps, see Obsolete.
	First ids.LogIndex
}

// Generation returns the current result of log compaction. It is safe for concurrent use.
func (p *Partition) Generation() Generation {
	if g := p.current(); g.horizon > 0 {
		return Generation{g.horizon, g.revision}
	}
	return Generation{}
}

// GenerationBytes returns the memory that describes the result of log compaction. It is safe for concurrent use.
func (p *Partition) GenerationBytes() int64 {
	const pieceBytes, rangeBytes = int(unsafe.Sizeof(piece{})), int(unsafe.Sizeof(checkedRange{}))
	g := p.current()
	return int64(cap(g.pieces)*pieceBytes + cap(g.ranges)*rangeBytes)
}

// eachInPiece calls the callback for each batch of a piece that ends after the given offset, until the callback returns
// false. The offset must not be before the piece. eachInPiece may read the disk.
func (p *Partition) eachInPiece(g *generation, at piece, from ids.Offset, each func(b []byte) bool) error {
	if at.original() {
		return p.eachLive(from, at.end, unlimited(nil, 0), func(b []byte, _ bool) (bool, error) { return each(b), nil })
	}
	return p.eachCleaned(g, at, from, func(b []byte, _ int64) bool { return each(b) })
}

// eachCleaned is like eachInPiece for a piece without original batches.
func (p *Partition) eachCleaned(g *generation, at piece, from ids.Offset,
	each func(b []byte, cleanedMS int64) bool) error {
	if at.empty() {
		return nil
	}
	body, err := p.readLiveBody(g, at.index, at.end)
	if err != nil {
		return err
	}
	return eachInBody(body, at, from, each)
}

// eachInBody is like eachCleaned for a body that has already been read.
func eachInBody(body []byte, at piece, from ids.Offset, each func(b []byte, cleanedMS int64) bool) error {
	for len(body) > 0 {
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
	return nil
}

// readCleaned reads from the generation, as Read does. If the offset has no record any more, the first batch begins
// after the offset. The result ends at the horizon at the latest. passed means that no record is left up to there.
func (p *Partition) readCleaned(g *generation, args ReadArgs, limit ids.Offset, res *ReadResult) (passed bool,
	err error) {
	for _, piece := range g.from(args.Offset) {
		if res.Bytes > 0 && (piece.original() || int64(args.MaxBytes-res.Bytes) < piece.bytes) {
			return false, nil // the next read would have to fetch the piece again
		}
		if piece.original() {
			args.MaxBytes = int(min(int64(args.MaxBytes), piece.bytes))
			return false, p.readLive(g, args, min(limit, piece.end), res)
		}
		whole, err := p.readPiece(g, piece, args, limit, res)
		if err != nil && res.Bytes == 0 {
			return false, err
		} else if !whole || err != nil {
			return false, nil
		}
		args.Offset = piece.end
	}
	return res.Bytes == 0, nil
}

// cleanedByTime searches the generation as ByTime does.
func (p *Partition) cleanedByTime(g *generation, ms int64, from ids.Offset) (found TimedOffset, ok bool, err error) {
	for _, piece := range g.from(from) {
		if piece.maxMS >= ms {
			err = p.eachInPiece(g, piece, from, func(b []byte) bool {
				if latestKnown(b) >= ms {
					found, ok = firstAt(b, ms, from)
				}
				return !ok
			})
		}
		from = piece.end
		if ok || err != nil {
			break
		}
	}
	return found, ok, err
}

// cleanedMaxTime searches the generation as MaxTime does.
func (p *Partition) cleanedMaxTime(g *generation, from ids.Offset) (best TimedOffset, err error) {
	best = noOffset
	pieces, largest := g.from(from), 1
	for i := 2; i < len(pieces); i++ {
		if pieces[i].maxMS > pieces[largest].maxMS {
			largest = i
		}
	}
	// The first piece is always searched, because its largest timestamp may be below the log start.
	for _, i := range []int{0, largest} {
		if i >= len(pieces) || err != nil {
			break
		} else if i > 0 {
			from = pieces[i-1].end
		}
		err = p.eachInPiece(g, pieces[i], from, func(b []byte) bool {
			if best.Offset < 0 || latestKnown(b) > best.TimestampMS {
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
	g := p.generation
	start := p.start
	dirty := p.dirtyBytes
	p.mu.Unlock()
	if g.horizon <= start {
		return files
	}
	pieces := g.from(start)
	out = make([]LogFile, 0, len(pieces)+len(files))
	for _, piece := range pieces {
		if !piece.empty() {
			out = append(out, LogFile{start, piece.end, piece.maxMS, piece.bytes})
			start = piece.end
		}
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
