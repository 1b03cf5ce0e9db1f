package partition

import (
	"cmp"
	"encoding/binary"
	"slices"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// window is the leader's state of one step. It reads its range as a series of units of about one piece, and either
// rewrites a unit or keeps it.
type window struct {
	*Stepping
	step
	round *Round
	g     *generation

	old     []checkedRange // the ranges that the step replaces
	masked  mask           // their garbage
	left    mask           // the garbage that the step leaves
	overdue bool           // max.compaction.lag.ms allows no garbage to stay
	read    int64
	at      ids.Offset // where the next unit begins
	span    timeSpan   // of the unit that is being read

	held     *unit // a small unit whose fate depends on the next unit
	rewrote  bool  // the unit before that was rewritten
	previous int64 // the largest timestamp of the previous unit
	out      pieceBuilder
	filter   filter
}

// unit is a stored piece or a series of original batches.
type unit struct {
	piece
	from    ids.Offset
	firstMS int64 // the largest timestamp of the first original batch
	batches []unitBatch

	dead        mask
	garbage     int64
	tombstoneMS int64 // as in checkedRange
	urgent      bool  // the unit must be rewritten, however little that removes
}

type unitBatch struct {
	data      []byte
	cleanedMS int64
	gone      bool // no record remains
}

const (
	// A unit is small below this fraction of a piece. It is cheap to rewrite, and merges with its neighbours.
	smallDivisor = 4
	// originalPieces limits a piece of original batches, in units of Stepping.PieceBytes.
	originalPieces = 8
)

func newWindow(r *Round, c *Stepping, from ids.Offset) *window {
	g := r.p.current()
	w := &window{Stepping: c, round: r, g: g, at: from}
	w.step = step{from: from, target: r.target, after: g.steps, bytesPerOffset: r.bytesPerOffset}
	w.end, w.garbageMS = from, r.sinceMS
	w.out = pieceBuilder{w: w, from: from}
	return w
}

// clean runs the step.
func (w *window) clean() error {
	pieces := w.choose()
	for _, r := range w.old {
		var err error
		if w.masked, err = w.round.p.readMask(w.g, r, w.masked); err != nil {
			return err
		}
		if r.garbage > 0 {
			w.garbageMS = min(w.garbageMS, r.garbageMS)
		}
	}
	w.overdue = w.PastMS-w.garbageMS >= w.round.settings.MaxCompactionLagMS/2
	for _, c := range pieces {
		if err := w.readPiece(c); err != nil {
			return err
		}
	}
	for w.at >= w.g.horizon && w.at < w.target && w.read < w.StepBytes {
		if err := w.readUncleaned(); err != nil {
			return err
		}
	}
	w.end = w.at
	if err := w.finish(); err != nil {
		return err
	}
	if err := w.Commit(w.encode()); err != nil {
		return err
	}
	if w.round.p.current().steps != w.after+1 {
		return errMoved
	}
	return nil
}

// choose returns the pieces below the horizon that the step covers. It takes whole ranges, so that small ranges merge,
// and splits only a range that is much too large.
func (w *window) choose() []piece {
	pieces, n := w.g.from(w.from), 0
	var bytes int64
	for _, r := range w.g.rangesFrom(w.from) {
		k, total := n, bytes
		for ; k < len(pieces) && pieces[k].end <= r.end; k++ {
			total += pieces[k].bytes
		}
		if w.from == w.target || n > 0 && total > w.StepBytes {
			break
		}
		w.old = append(w.old, r)
		if total > 2*w.StepBytes {
			for ; bytes < w.StepBytes; n++ {
				bytes += pieces[n].bytes
			}
			break
		}
		n, bytes = k, total
	}
	return pieces[:n]
}

func (w *window) readPiece(c piece) error {
	if c.original() {
		return w.readOriginals(c.end, unlimited(w.Pace, c.bytes))
	}
	u := &unit{piece: c, from: w.at}
	err := w.round.p.eachCleaned(w.g, c, w.at, func(b []byte, cleanedMS int64) bool {
		u.batches = append(u.batches, unitBatch{data: b, cleanedMS: cleanedMS})
		return true
	})
	w.read += c.bytes
	if err == nil {
		err = w.Pace(int(c.bytes))
	}
	if err != nil {
		return err
	}
	return w.decide(u)
}

// readUncleaned handles the next unit above the horizon. Beyond the sketches, it handles the rest of the step.
func (w *window) readUncleaned() error {
	k := w.round.sketches.at(w.at)
	if k == nil {
		return w.readOriginals(w.target, &scan{pace: w.Pace, budget: w.StepBytes - w.read})
	}
	if k.from == w.at && k.end <= w.target {
		if u := w.round.sketches.unit(k, w.round.settings); u != nil && !w.isSmall(u) && !w.worthRewriting(u) {
			w.read += u.bytes
			return w.decide(u)
		}
	}
	return w.readOriginals(min(k.end, w.target), unlimited(w.Pace, k.bytes))
}

// readOriginals reads the original batches up to an offset.
func (w *window) readOriginals(end ids.Offset, reads *scan) error {
	u := &unit{piece: piece{maxMS: noTime}, from: w.at}
	err := w.round.p.eachLive(w.at, end, reads, func(b []byte, aborted bool) (bool, error) {
		ms := latestKnown(b)
		if len(u.batches) > 0 && (u.bytes+int64(len(b)) > int64(w.PieceBytes) || w.span.ends(w.round.settings, ms)) {
			if err := w.decide(u); err != nil {
				return false, err
			}
			u = &unit{piece: piece{maxMS: noTime}, from: w.at}
		}
		if len(u.batches) == 0 {
			w.span.firstMS, u.firstMS = ms, ms
		}
		u.batches = append(u.batches, unitBatch{b, tombstoneDate(b, w.NowMS), aborted})
		u.end = endOffset(b)
		u.maxMS = max(u.maxMS, ms)
		u.bytes += int64(len(b))
		w.read += int64(len(b))
		return true, nil
	})
	if err != nil {
		return err
	}
	if !reads.paused && u.end < end { // retention has deleted the rest
		u.end, u.urgent = end, true
	}
	return w.decide(u)
}

// earliest returns the earlier of two times, where 0 means no time.
func earliest(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func (w *window) isSmall(u *unit) bool { return u.bytes < int64(w.PieceBytes/smallDivisor) }

// worthRewriting reports whether a unit is rewritten regardless of its neighbours.
func (w *window) worthRewriting(u *unit) bool {
	emptyCarrier := u.index > 0 && len(u.batches) == 0
	if u.urgent || w.moves(u.index, u.from, u.original()) || emptyCarrier {
		return true
	}
	if u.garbage <= 0 {
		return false
	}
	maskFull := len(w.left)+len(u.dead) > w.PieceBytes/binary.MaxVarintLen32
	if w.overdue || w.isSmall(u) || maskFull {
		return true
	}
	return float64(u.garbage) >= w.garbageShare(w.round.settings)*float64(u.bytes)
}

// decide rewrites a unit, keeps it, or holds it until the next unit is known.
func (w *window) decide(u *unit) error {
	if err := w.examine(u); err != nil {
		return err
	}
	s, held := w.round.settings, w.held
	small, near := w.isSmall(u), !exceedsSpan(s, u.maxMS-w.previous)
	w.at = u.end
	w.held = nil
	w.tombstoneMS = earliest(w.tombstoneMS, u.tombstoneMS)
	if !u.empty() {
		w.previous = u.maxMS
	}
	followsRewrite := held == nil && w.rewrote
	pairHasCarrier := held != nil && held.index+u.index > 0
	mergeable := small && near && !u.empty()
	merges := mergeable && (followsRewrite || pairHasCarrier)
	extendsRewrite := u.empty() && followsRewrite
	rewrite := w.worthRewriting(u) || extendsRewrite || merges
	if held != nil {
		if err := w.settle(held, rewrite && near); err != nil {
			return err
		}
	}
	if !rewrite && small && !u.empty() {
		w.held = u
		return nil
	}
	return w.settle(u, rewrite)
}

// settle rewrites or keeps a unit.
func (w *window) settle(u *unit, rewrite bool) error {
	w.rewrote = rewrite
	if !rewrite {
		for _, run := range u.dead {
			w.left = w.left.add(run)
		}
		w.garbage += u.garbage
		return w.out.keep(u)
	}
	if err := w.out.begin(true); err != nil {
		return err
	}
	for _, b := range u.batches {
		if b.gone {
			continue
		}
		out, err := w.filter.apply(b.data, endOffset(b.data) == w.target, w.round.inflated,
			func(r *Record) bool { return !u.dead.has(r.Offset) })
		if err == nil && out != nil {
			err = w.out.add(out, b.cleanedMS)
		}
		if err != nil {
			return err
		}
	}
	w.out.end = u.end
	return nil
}

// finish appends the last piece and the mask.
func (w *window) finish() error {
	if w.held != nil {
		if err := w.settle(w.held, false); err != nil {
			return err
		}
	}
	if err := w.out.flush(); err != nil || len(w.left) == 0 || mutant.ForgetGarbage.On() {
		return err
	}
	if len(w.old) == 1 && w.old[0].mask >= w.MoveBefore && slices.Equal(w.left, w.masked) {
		w.flags |= keepsMask
		return nil
	}
	return w.appendPart(stepCarrier(carriesMask, w.from, w.end, noTime).seal(w.left.encode(make([]byte, headerBytes))))
}

func (w *window) appendPart(entry []byte) error {
	w.parts++
	if w.parts == 1 {
		if err := w.Append(commandOf(kindBegin, 0)); err != nil {
			return err
		}
	}
	return w.Append(entry)
}

// pieceBuilder turns consecutive units into the parts of a step. Its piece describes the offsets [from, end).
type pieceBuilder struct {
	piece
	w         *window
	from      ids.Offset
	rewriting bool   // the piece replaces its offsets, instead of describing original batches
	body      []byte // the carrier, with room for its header; nil if it has no batch
	span      timeSpan
}

// begin ends the current piece if it is of the other kind.
func (b *pieceBuilder) begin(rewriting bool) (err error) {
	if b.rewriting != rewriting {
		err = b.flush()
	}
	b.rewriting = rewriting
	return err
}

// keep passes over a unit that stays as it is.
func (b *pieceBuilder) keep(u *unit) error {
	err := b.begin(false)
	if err == nil && b.bytes > 0 && b.endsBefore(u) {
		err = b.flush()
	}
	if !u.original() {
		b.from = u.end
		return err
	}
	if b.bytes == 0 {
		b.span.firstMS, b.maxMS = u.firstMS, u.maxMS
	}
	b.end = u.end
	b.maxMS = max(b.maxMS, u.maxMS)
	b.bytes += u.bytes
	return err
}

// endsBefore reports whether the current piece of original batches cannot be extended by a unit.
func (b *pieceBuilder) endsBefore(u *unit) bool {
	tooLarge := b.bytes+u.bytes > int64(originalPieces*b.w.PieceBytes)
	return !u.original() || tooLarge || b.span.ends(b.w.round.settings, u.maxMS)
}

// add appends a cleaned batch. If the batch does not fit, add first appends the current piece to the log.
func (b *pieceBuilder) add(batch []byte, cleanedMS int64) error {
	ms, size := readInfo(batch).MaxTimestampMS, cleanedAtBytes+len(batch)
	if b.body != nil && (b.span.ends(b.w.round.settings, ms) || len(b.body)+size > b.w.PieceBytes) {
		if err := b.flush(); err != nil {
			return err
		}
	}
	if b.body == nil {
		b.body = make([]byte, headerBytes, max(b.w.PieceBytes, headerBytes+size))
		b.span.firstMS = ms
		b.maxMS = ms
	}
	b.body = append(binary.BigEndian.AppendUint64(b.body, uint64(cleanedMS)), batch...)
	b.end, b.maxMS = endOffset(batch), max(b.maxMS, ms)
	return nil
}

// flush appends the current piece to the log, unless the generation already has that piece.
func (b *pieceBuilder) flush() error {
	done := b.piece
	from := b.from
	body := b.body
	if done.end <= from {
		return nil
	}
	b.piece = piece{}
	b.from = done.end
	b.body = nil
	if body == nil {
		if done.empty() {
			done.maxMS = noTime
		}
		if old := b.w.g.from(from); len(old) > 0 && old[0] == done {
			return nil
		}
		return b.w.appendPart(pieceCommand(from, done))
	}
	if len(body) < cap(body)/2 { // the log may cache the entry
		body = slices.Clone(body)
	}
	return b.w.appendPart(stepCarrier(carriesPart, from, done.end, done.maxMS).seal(body))
}

// timeSpan limits the time that a piece spans, because retention deletes only whole pieces.
type timeSpan struct {
	firstMS int64 // the largest timestamp of the piece's first batch
	splits  int   // how many pieces have ended early
}

// splitsMax limits how many pieces of a step or a pass end early. These are the oldest pieces, which retention deletes
// next.
const splitsMax = 256

// ends reports whether the piece must end before a batch with the given timestamp.
func (t *timeSpan) ends(s *Settings, ms int64) bool {
	if t.splits == splitsMax || !exceedsSpan(s, ms-t.firstMS) {
		return false
	}
	t.splits++
	return true
}

func exceedsSpan(s *Settings, ms int64) bool {
	return s.RetentionMS >= 0 && s.FileMS() > 0 && ms > s.FileMS()
}
