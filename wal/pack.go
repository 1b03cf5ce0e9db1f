package wal

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"path"
	"slices"

	"dyno/internal/iosched"
	"dyno/internal/mutant"
	"dyno/wal/vfs"
)

// This file copies the live extents of a shared segment into a new file, in their old order (Pack) or by owner (Sort).

// Owned lists the extents of a shared segment that are read together, such as the batches of one partition.
type Owned struct {
	Owner   uint64
	Extents []Extent
}

// Pack copies the live extents of a released shared segment to a new file and deletes the old file. ReadShared still
// finds the extents at their old positions. The caller must first remove all durable references to bytes outside the
// live extents. Pack needs free space for the copy. It returns the disk space that the segment uses afterwards.
func (l *Log) Pack(seq uint64, live []Extent) (space int64, err error) {
	plan := layout{extents: sortedExtents(live), bufferBytes: spanBytesMax, format: formatShared}
	plan.head = encodePackTable(newSegKey(l.id, seq), plan.extents)
	return l.View(iosched.Reclaim, 0).pack(context.Background(), seq, plan)
}

// Sort is like Pack, but puts the extents of each owner next to each other. It reads the old file once for each
// bufferBytes of the new file. The first call upgrades the directory to format version 3, which older releases reject.
//
// Sort may run beside any other call. It returns context.Canceled and changes nothing if ctx ends, or if another call
// changes the same segment meanwhile. Idle work does not interrupt another copy of the segment, and gives up instead.
func (v View) Sort(ctx context.Context, seq uint64, live []Owned, bufferBytes int64) (space int64, err error) {
	groups := groupByOwner(live)
	count := 0
	for _, g := range groups {
		count += len(g.Extents)
	}
	plan := layout{bufferBytes: pageCeil(max(bufferBytes, spanBytesMax)), format: formatSorted}
	plan.extents = make([]Extent, 0, count)
	for i, g := range groups {
		from := len(plan.extents)
		plan.extents = append(plan.extents, g.Extents...)
		groups[i].Extents = plan.extents[from:]
		slices.SortFunc(groups[i].Extents, byPos)
	}
	plan.head = encodeSortTable(newSegKey(v.log.id, seq), groups)
	plan.tail = plan.head
	return v.pack(ctx, seq, plan)
}

// groupByOwner returns one list for each owner, in ascending order. The lists may share memory with the argument,
// because a segment can have 500,000 extents.
func groupByOwner(live []Owned) (groups []Owned) {
	byOwner := func(a, b Owned) int { return cmp.Compare(a.Owner, b.Owner) }
	for _, g := range slices.SortedFunc(slices.Values(live), byOwner) {
		if last := len(groups) - 1; last >= 0 && groups[last].Owner == g.Owner {
			groups[last].Extents = append(groups[last].Extents, g.Extents...)
		} else {
			groups = append(groups, Owned{g.Owner, slices.Clip(g.Extents)})
		}
	}
	return groups
}

// byPos puts an empty extent first, because a packed file gives it the position of the next extent.
func byPos(a, b Extent) int { return cmp.Or(cmp.Compare(a.Pos, b.Pos), cmp.Compare(a.Bytes, b.Bytes)) }

func sortedExtents(extents []Extent) []Extent {
	sorted := append(make([]Extent, 0, len(extents)+1), extents...) // bounds appends one more extent
	slices.SortFunc(sorted, byPos)
	return sorted
}

// layout is the content of a packed file. The head and the tail consist of whole pages.
type layout struct {
	head        []byte
	extents     []Extent // writePacked changes them
	tail        []byte
	bufferBytes int64  // how much of the file is assembled in memory at a time
	format      uint32 // the version of the directory that allows the file
}

// packing is a copy in progress. Idle work can take minutes, so the copy holds no lock.
type packing struct {
	cancel context.CancelFunc
	done   chan struct{} // closed when the copy has been adopted or deleted
}

func (p *packing) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// beginPacking registers the copy of a segment. Idle work yields to a running copy, which the caller needs in order to
// free space. Otherwise the two copies could keep cancelling each other.
func (v View) beginPacking(seq uint64, p *packing, format uint32) error {
	l := v.log
	l.trimming.Lock()
	defer l.trimming.Unlock()
	if other := l.packings[seq]; other != nil && other.running() && v.class.Idle() {
		return context.Canceled
	}
	l.stopPacking(seq)
	if _, err := l.released(seq); err != nil {
		return err
	}
	l.packings[seq] = p
	l.reclaim.Lock()
	defer l.reclaim.Unlock()
	return l.raiseFormat(format)
}

// stopPacking abandons the copy of a segment that is about to change. The caller holds l.trimming.
func (l *Log) stopPacking(seq uint64) {
	if p := l.packings[seq]; p != nil && !mutant.KeepPacking.On() {
		p.cancel()
		l.opts.Scheduler.SetBehind(iosched.Sort, 1) // a busy disk admits the next piece of idle work only after seconds
		<-p.done
		l.opts.Scheduler.SetBehind(iosched.Sort, 0)
	}
	delete(l.packings, seq)
}

// pack replaces a segment's file with a packed copy. The new file is durable under its final name before the old file
// is removed, so a power cut leaves the old file, the new file or both.
func (v View) pack(ctx context.Context, seq uint64, plan layout) (space int64, err error) {
	l := v.log
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p := &packing{cancel, make(chan struct{})}
	defer close(p.done)
	if err := v.beginPacking(seq, p, plan.format); err != nil {
		return 0, fmt.Errorf("wal: cannot pack segment %d: %w", seq, err)
	}
	tmp, bytes := l.sharedPath(seq, true)+tmpSuffix, totalBytes(plan.extents)
	if err = v.writePacked(ctx, tmp, seq, plan); err == nil {
		err = l.trimming.LockUnless(ctx)
	}
	if err == nil {
		err = l.adoptPacked(seq, tmp)
		delete(l.packings, seq)
		l.trimming.Unlock()
	}
	if err != nil {
		err = fmt.Errorf("wal: cannot pack segment %d: %w", seq, errors.Join(err, l.opts.FS.RemoveAll(tmp)))
	} else {
		l.counters.packedBytes.Add(bytes)
	}
	f, _ := l.shared.get(seq)
	return l.measure(seq, f), err
}

// adoptPacked puts a complete copy in the place of the segment's file. The caller holds l.trimming.
func (l *Log) adoptPacked(seq uint64, tmp string) error {
	if err := l.opts.FS.Rename(tmp, l.sharedPath(seq, true)); err != nil {
		return err
	}
	if f, _ := l.shared.get(seq); f.packed {
		l.shared.put(seq, sharedFile{packed: true})
		return l.syncNames() // otherwise a power cut could undo a later repair or erasure of the new file
	}
	if err := l.dropUnpacked(seq); err != nil {
		return errors.Join(err, l.keepUnpacked(seq))
	}
	l.shared.put(seq, sharedFile{packed: true})
	return nil
}

// dropUnpacked removes a segment's original file after Pack has created the packed copy. If the file is whole and no
// reader has it open, the log keeps it for reuse, as Discard does.
func (l *Log) dropUnpacked(seq uint64) error {
	if !mutant.PackNoDirSync.On() {
		if err := l.syncNames(); err != nil {
			return err
		}
	}
	disk, name := l.opts.FS, l.sharedPath(seq, false)
	if _, err := disk.Stat(name + tmpSuffix); !errors.Is(err, fs.ErrNotExist) || !l.isWhole(seq) {
		return l.removeSegment(path.Base(name))
	}
	// Readers prefer the old name, so that name must be durably gone before the file changes.
	if err := disk.Rename(name, name+tmpSuffix); err != nil {
		return err
	}
	if l.shared.isOpen(seq) && !mutant.ReuseOpen.On() || l.syncNames() != nil {
		_ = disk.Remove(name + tmpSuffix) // after an error, the next Open removes the file
	} else {
		l.pool.addReusable(path.Base(name) + tmpSuffix)
	}
	return nil
}

// keepUnpacked removes the packed copy of a segment whose original could not be removed.
func (l *Log) keepUnpacked(seq uint64) error {
	if _, err := l.opts.FS.Stat(l.sharedPath(seq, false)); err != nil {
		return err
	}
	return l.opts.FS.RemoveAll(l.sharedPath(seq, true))
}

// writePacked durably writes a packed copy of a segment to a new file.
func (v View) writePacked(ctx context.Context, name string, seq uint64, plan layout) (err error) {
	r, err := v.openShared(seq)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, r.close()) }()
	sources, err := r.translate(plan.extents)
	if err == nil {
		err = v.log.opts.FS.RemoveAll(name)
	}
	if err != nil {
		return err
	}
	out, err := v.log.disk(v.class).Create(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, out.Close()) }()
	c := copier{ctx: ctx, View: v, from: r, to: out}
	data := pageCeil(totalBytes(sources))
	if err := out.Allocate(0, int64(len(plan.head)+len(plan.tail))+data); err != nil {
		return err
	}
	buf := vfs.Aligned(int(max(min(data, plan.bufferBytes), int64(len(plan.head)))))
	held := plan.heapBytes(buf, r.isPacked)
	v.log.counters.packingBytes.Add(held)
	defer v.log.counters.packingBytes.Add(-held)
	err = c.write(buf[:copy(buf, plan.head)])
	for len(sources) > 0 && err == nil {
		var n int64
		if sources, n, err = c.gather(buf, sources); err == nil {
			clear(buf[n:pageCeil(n)])
			err = c.write(buf[:pageCeil(n)])
		}
	}
	if err == nil {
		err = c.write(buf[:copy(buf, plan.tail)])
	}
	if err != nil || mutant.PackNoSync.On() {
		return err
	}
	return out.Datasync()
}

// copier transfers one piece at a time, so that it notices the end of its context soon.
type copier struct {
	View
	ctx     context.Context
	from    *sharedReader
	to      vfs.File
	written int64
	scratch []byte // the buffer for one read
}

func (c *copier) piece() int64 { return min(c.log.opts.Scheduler.Piece(c.class), spanBytesMax) }

func (c *copier) write(b []byte) error {
	for len(b) > 0 && c.ctx.Err() == nil {
		n, err := c.to.WriteAside(b[:min(int64(len(b)), c.piece())], c.written)
		if err != nil {
			return err
		}
		b, c.written = b[n:], c.written+int64(n)
	}
	return c.ctx.Err()
}

// gather fills buf with the leading sources, which it reads in the order of the old file. It returns the remaining
// sources, of which the first may be shortened, and the number of bytes in buf.
func (c *copier) gather(buf []byte, sources []Extent) (rest []Extent, filled int64, err error) {
	whole := 0
	for whole < len(sources) && filled+sources[whole].Bytes <= int64(len(buf)) {
		filled += sources[whole].Bytes
		whole++
	}
	taken, rest := sources[:whole], sources[whole:]
	var part []Extent
	if room := int64(len(buf)) - filled; len(rest) > 0 && room > 0 {
		part = []Extent{{rest[0].Pos, room}}
		rest[0] = Extent{rest[0].Pos + room, rest[0].Bytes - room}
		filled += room
	}
	moves := slices.AppendSeq(make(packTable, 0, whole+1), placed(taken, part))
	slices.SortFunc(moves, func(a, b packRow) int { return cmp.Compare(a.Pos, b.Pos) })
	if err := c.perform(buf, moves); err != nil {
		return nil, 0, err
	}
	for m := range placed(taken, part) {
		if err := c.confirm(buf[m.at:][:m.Bytes], m.Extent); err != nil {
			return nil, 0, err
		}
	}
	return rest, filled, nil
}

// placed yields the extents of some lists with their positions in a buffer that holds them back to back. It omits
// empty extents.
func placed(lists ...[]Extent) iter.Seq[packRow] {
	return func(yield func(packRow) bool) {
		var at int64
		for _, list := range lists {
			for _, e := range list {
				if e.Bytes > 0 && !yield(packRow{e, at}) {
					return
				}
				at += e.Bytes
			}
		}
	}
}

// confirm reads an extent again if its data is not intact, which is also true for a part of an extent. See Checked.
func (c *copier) confirm(data []byte, e Extent) error {
	if c.intact == nil || c.intact(data) {
		return nil
	}
	again := make([]byte, e.Bytes)
	if err := c.perform(again, packTable{{e, 0}}); err != nil {
		return err
	}
	if !slices.Equal(again, data) {
		return fmt.Errorf("two reads of %s at byte %d have returned different data", c.from.name, e.Pos)
	}
	return nil
}

// perform reads extents of the old file to their places in buf. It changes the moves.
func (c *copier) perform(buf []byte, moves packTable) (err error) {
	for len(moves) > 0 && err == nil {
		if err = c.ctx.Err(); err == nil {
			moves, err = c.readPiece(buf, moves)
		}
	}
	return err
}

// readPiece performs the leading moves with one read, and returns the remaining moves.
func (c *copier) readPiece(buf []byte, moves packTable) (packTable, error) {
	from := pageFloor(moves[0].Pos)
	limit, to := from+c.piece(), moves[0].end()
	for _, m := range moves[1:] {
		if m.Pos >= limit || m.Pos-to > gapBytesMax {
			break
		}
		to = max(to, m.end())
	}
	to = min(to, limit)
	if needed := int(pageCeil(to) - from); len(c.scratch) < needed { // a small copy needs only a small buffer
		c.scratch = vfs.Aligned(max(needed, min(2*len(c.scratch), spanBytesMax)))
	}
	if n, err := c.from.file.ReadDirect(c.scratch[:pageCeil(to)-from], from); int64(n) < to-from {
		return nil, c.from.shortRead(from+int64(n), err)
	}
	for len(moves) > 0 && moves[0].Pos < to {
		m := &moves[0]
		n := int64(copy(buf[m.at:][:m.Bytes], c.scratch[m.Pos-from:to-from]))
		m.Pos += n
		m.Bytes -= n
		m.at += n
		if m.Bytes > 0 {
			break
		}
		moves = moves[1:]
	}
	return moves, nil
}

// MendTable checks both copies of the table of a sorted segment on the disk, and rewrites them if one copy is damaged.
// It reports whether it has done so. It does nothing for any other segment.
func (v View) MendTable(seq uint64) (mended bool, err error) {
	if f, _ := v.log.shared.get(seq); !f.packed || v.log.opts.ReadOnly {
		return false, nil
	}
	r, err := v.openShared(seq)
	if err != nil {
		return false, err
	}
	if r.packed != nil && r.packed.blocks != nil {
		mended, err = r.packed.mendTable()
	}
	return mended && err == nil, errors.Join(err, r.close())
}
