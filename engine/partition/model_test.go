package partition

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// model is the reference model of a Partition: it keeps all entries and computes every answer
// from them each time.
type model struct {
	entries []replica.Entry // committed; entries[i] has index i+1
	stamped []*modelStamp
	moved   int // number of entries in the cold tier
	term    ids.Term
	leading bool
	limits  Config
}

// modelStamp is a proposal that is stamped but not applied.
type modelStamp struct {
	pr     *replica.Proposal
	in     BatchInfo
	parked []*Append
}

// modelProducer is the state of a producer as derived from the entries: all its applied batches.
type modelProducer struct {
	batches []modelBatch
	wrote   int // entry number of its last batch
	seen    int64
	ticked  bool
}

type modelBatch struct {
	in   BatchInfo
	base ids.Offset
}

// modelState is the state after all entries.
type modelState struct {
	producers  map[ids.ProducerID]*modelProducer
	clock      int64
	start, end ids.Offset
	epochs     []epochStart
}

func (w *model) replay() modelState {
	s := modelState{producers: map[ids.ProducerID]*modelProducer{}}
	for i, e := range w.entries {
		if n := len(s.epochs); n == 0 || e.Term.Epoch() > s.epochs[n-1].epoch {
			s.epochs = slices.DeleteFunc(s.epochs, func(x epochStart) bool { return x.start >= s.end })
			s.epochs = append(s.epochs, epochStart{e.Term.Epoch(), s.end})
		}
		switch {
		case len(e.Data) == 0:
		case isCommand(e.Data):
			c, _ := parseCommand(e.Data)
			s.command(c, w.limits.ProducerExpiryMS)
		default:
			in := readInfo(e.Data)
			s.batch(i, in, w.limits.ProducersMax)
			s.end += ids.Offset(in.Records)
		}
	}
	return s
}

func (s *modelState) command(c command, expiry int64) {
	if c.kind == kindLogStart {
		s.start = max(s.start, min(ids.Offset(c.value), s.end))
		return
	}
	s.clock = max(s.clock, c.value)
	for id, p := range s.producers {
		if !p.ticked {
			p.ticked, p.seen = true, s.clock
		}
		if s.clock-p.seen >= expiry {
			delete(s.producers, id)
		}
	}
}

func (s *modelState) batch(i int, in BatchInfo, limit int) {
	if in.ProducerID < 0 {
		return
	}
	p := s.producers[in.ProducerID]
	if p == nil {
		p = &modelProducer{}
		s.producers[in.ProducerID] = p
	}
	p.batches = append(p.batches, modelBatch{in, s.end})
	p.wrote, p.ticked = i, false
	if len(s.producers) > limit {
		oldest := in.ProducerID
		for id, q := range s.producers {
			if q.wrote < s.producers[oldest].wrote {
				oldest = id
			}
		}
		delete(s.producers, oldest)
	}
}

// decide returns the expected result of Stamp for a batch: the applied batch that it duplicates, the stamped batch that
// it duplicates, or an error.
func (w *model) decide(s *modelState, in BatchInfo) (again *modelBatch, pendant *modelStamp, err error) {
	var all []BatchInfo
	var applied []modelBatch
	if p := s.producers[in.ProducerID]; p != nil {
		applied = p.batches
		for _, b := range applied {
			all = append(all, b.in)
		}
	}
	for _, st := range w.stamped {
		if len(st.pr.Data) > logStartBytesOfTest && st.in.ProducerID == in.ProducerID {
			all = append(all, st.in)
		}
	}
	switch {
	case in.ProducerID < 0:
		return nil, nil, nil
	case len(all) == 0 && in.BaseSequence != 0 && w.logEnd(s) == 0:
		return nil, nil, ErrOutOfOrderSequence
	case len(all) == 0:
		return nil, nil, nil
	}
	last := all[len(all)-1]
	switch {
	case in.ProducerEpoch < last.ProducerEpoch:
		return nil, nil, ErrProducerFenced
	case in.ProducerEpoch > last.ProducerEpoch && in.BaseSequence != 0:
		return nil, nil, ErrOutOfOrderSequence
	case in.ProducerEpoch > last.ProducerEpoch:
		return nil, nil, nil
	}
	next := (int64(last.BaseSequence) + int64(last.Records)) % (1 << 31)
	if int64(in.BaseSequence) == next {
		return nil, nil, nil
	}
	same := func(o BatchInfo) bool {
		return o.ProducerEpoch == in.ProducerEpoch && o.BaseSequence == in.BaseSequence && o.Records == in.Records
	}
	for _, st := range slices.Backward(w.stamped) {
		if st.in.ProducerID == in.ProducerID && same(st.in) {
			return nil, st, nil
		}
	}
	for i := len(applied) - 1; i >= max(0, len(applied)-5); i-- {
		if applied[i].in.ProducerEpoch != last.ProducerEpoch {
			break
		}
		if same(applied[i].in) {
			return &applied[i], nil, nil
		}
	}
	return nil, nil, ErrOutOfOrderSequence
}

// logEnd is the offset that the next batch gets.
func (w *model) logEnd(s *modelState) ids.Offset {
	end := s.end
	for _, st := range w.stamped {
		end += ids.Offset(st.in.Records)
	}
	return end
}

// logStartBytesOfTest is longer than any command and shorter than any batch.
const logStartBytesOfTest = 20

// End, ReadOffset, ByTime and MaxTime make the model a Cold.
func (w *model) End() (ids.LogIndex, ids.Offset) {
	end := ids.Offset(0)
	for _, b := range w.batches(0, w.moved) {
		end = endOffset(b)
	}
	return ids.LogIndex(w.moved), end
}

func (w *model) Start() ids.Offset { return 0 }

func (w *model) batches(from, to int) (out [][]byte) {
	for _, e := range w.entries[from:to] {
		if len(e.Data) > 0 && !isCommand(e.Data) {
			out = append(out, e.Data)
		}
	}
	return out
}

func (w *model) ReadOffset(offset ids.Offset, maxBytes int, one bool) (out [][]byte, _ error) {
	for _, b := range w.batches(0, w.moved) {
		if endOffset(b) <= offset {
			continue
		}
		if maxBytes -= len(b); maxBytes < 0 && !(one && len(out) == 0) {
			break
		}
		out = append(out, b)
	}
	return out, nil
}

func (w *model) ByTime(ms int64, from ids.Offset) ([]byte, error) {
	for _, b := range w.batches(0, w.moved) {
		if endOffset(b) > from && readInfo(b).MaxTimestampMS >= ms {
			return b, nil
		}
	}
	return nil, nil
}

func (w *model) MaxTime(from ids.Offset) (best []byte, _ error) {
	for _, b := range w.batches(0, w.moved) {
		if endOffset(b) > from && (best == nil || readInfo(b).MaxTimestampMS > readInfo(best).MaxTimestampMS) {
			best = b
		}
	}
	return best, nil
}

// hotModel is the part of the log that is not in the cold tier.
type hotModel struct{ w *model }

func (h hotModel) Read(lo, hi ids.LogIndex, maxBytes int64) (out []replica.Entry, _ error) {
	if int(lo) <= h.w.moved {
		return nil, replica.ErrCompacted
	}
	for _, e := range h.w.entries[lo-1 : hi-1] {
		if maxBytes -= int64(len(e.Data)); maxBytes < 0 && len(out) > 0 {
			break
		}
		out = append(out, e)
	}
	return out, nil
}

// partitionAndModel drives a partition and its model with the same operations.
type partitionAndModel struct {
	*model
	p          *Partition
	rt         *rapid.T
	checkpoint []byte // the state stored with the cold tier
}

func (r *partitionAndModel) open(state []byte) {
	c := r.limits
	c.Cold, c.State = r.model, state
	p, err := New(c)
	if err != nil {
		r.rt.Fatal(err)
	}
	p.Attach(hotModel{r.model})
	r.p = p
	if n := r.moved; n < len(r.entries) {
		r.apply(r.entries[n:])
	}
}

func (r *partitionAndModel) apply(es []replica.Entry) {
	if err := r.p.Apply(es); err != nil {
		r.rt.Fatal(err)
	}
}

// commit adds entries to the log and applies them.
func (r *partitionAndModel) commit(es ...replica.Entry) {
	n := len(r.entries)
	for _, e := range es {
		e.Index = ids.LogIndex(len(r.entries) + 1)
		r.entries = append(r.entries, e)
	}
	r.apply(r.entries[n:])
}

// draw generates a batch: usually in sequence or a duplicate, sometimes arbitrary.
func (r *partitionAndModel) draw(s *modelState) shape {
	rt := r.rt
	if rapid.IntRange(0, 4).Draw(rt, "plain") == 0 {
		return r.times(plain(rapid.IntRange(1, 3).Draw(rt, "records")))
	}
	id := ids.ProducerID(rapid.IntRange(0, 4).Draw(rt, "producer"))
	var known []BatchInfo
	if p := s.producers[id]; p != nil {
		for _, b := range p.batches {
			known = append(known, b.in)
		}
	}
	for _, st := range r.stamped {
		if st.in.ProducerID == id && st.in.Records > 0 {
			known = append(known, st.in)
		}
	}
	n := rapid.IntRange(1, 3).Draw(rt, "records")
	if len(known) == 0 {
		return r.times(idem(id, int16(rapid.IntRange(0, 2).Draw(rt, "epoch")),
			rapid.SampledFrom([]int32{0, 0, 7, 1<<31 - 2}).Draw(rt, "seq"), n))
	}
	last := known[len(known)-1]
	switch rapid.IntRange(0, 11).Draw(rt, "how") {
	case 0, 1, 2, 3:
		old := rapid.SampledFrom(known).Draw(rt, "old")
		return r.times(idem(id, old.ProducerEpoch, old.BaseSequence, int(old.Records)))
	case 4:
		return r.times(idem(id, last.ProducerEpoch+1, rapid.SampledFrom([]int32{0, 0, 1}).Draw(rt, "seq"), n))
	case 5:
		return r.times(idem(id, int16(rapid.IntRange(0, 3).Draw(rt, "epoch")),
			rapid.SampledFrom([]int32{0, 1, 2, 5}).Draw(rt, "seq"), n))
	default:
		next := int32((int64(last.BaseSequence) + int64(last.Records)) % (1 << 31))
		return r.times(idem(id, last.ProducerEpoch, next, n))
	}
}

func (r *partitionAndModel) times(s shape) shape {
	for i := range s.recs {
		s.recs[i].ms = int64(rapid.IntRange(0, 60).Draw(r.rt, "ms"))
	}
	return s
}

func (r *partitionAndModel) stamp() {
	s := r.replay()
	a := newAppend(r.rt, r.draw(&s).encode())
	again, pendant, want := r.decide(&s, a.Batch)
	end := r.p.Offsets().LogEnd
	err := answered(a, r.p.Stamp(r.term, 0, &a.Proposal))
	told := a.Reply.(*outcome).answers
	switch {
	case !r.leading:
		want = replica.ErrNotLeader
	case again != nil:
		want = replica.ErrParked
		if told != 1 || a.Base != again.base || a.Err != nil {
			r.rt.Fatalf("duplicate got %d replies, base %d, want %d", told, a.Base, again.base)
		}
		told = 0
	case pendant != nil:
		want = replica.ErrParked
		pendant.parked = append(pendant.parked, a)
	case want == nil:
		if a.Base != end || baseOffset(a.Data) != end || leaderEpoch(a.Data) != r.term.Epoch() {
			r.rt.Fatalf("stamped at %d, want %d", a.Base, end)
		}
		r.stamped = append(r.stamped, &modelStamp{pr: &a.Proposal, in: a.Batch})
	}
	if !errors.Is(err, want) || err == nil && want != nil || told != 0 {
		r.rt.Fatalf("stamp %+v: %v, want %v; %d replies", a.Batch, err, want, told)
	}
}

func (r *partitionAndModel) stampCommand(data []byte) {
	pr := &replica.Proposal{Data: data}
	if err := r.p.Stamp(r.term, 0, pr); err != nil {
		if r.leading {
			r.rt.Fatal(err)
		}
		return
	}
	r.stamped = append(r.stamped, &modelStamp{pr: pr, in: BatchInfo{ProducerID: ids.NoProducer}})
}

// answered checks the replies to the duplicates parked on completed stamps.
func (r *partitionAndModel) answered(sts []*modelStamp, want error) {
	for _, st := range sts {
		for _, a := range st.parked {
			if a.Reply.(*outcome).answers != 1 || !errors.Is(a.Err, want) ||
				want == nil && (a.Err != nil || a.Base != baseOffset(st.pr.Data)) {
				r.rt.Fatalf("parked duplicate got %d replies: base %d, %v", a.Reply.(*outcome).answers, a.Base, a.Err)
			}
		}
	}
}

// ops returns the actions of the state machine test. rapid draws all names equally often, so an action is listed under
// several numbered names to give it more weight.
func (r *partitionAndModel) ops() map[string]func(*rapid.T) {
	ops := map[string]func(*rapid.T){"rare": r.rare, "commit1": r.commitSome, "commit2": r.commitSome}
	for i := range 5 {
		ops[fmt.Sprint("stamp", i)] = func(*rapid.T) { r.stamp() }
	}
	ops[""] = func(*rapid.T) { r.check() }
	return ops
}

func (r *partitionAndModel) commitSome(rt *rapid.T) {
	n := rapid.IntRange(0, len(r.stamped)).Draw(rt, "n")
	var es []replica.Entry
	for _, st := range r.stamped[:n] {
		es = append(es, replica.Entry{Term: r.term, Data: st.pr.Data})
	}
	done := r.stamped[:n]
	r.stamped = r.stamped[n:]
	r.commit(es...)
	r.answered(done, nil)
}

func (r *partitionAndModel) rare(rt *rapid.T) {
	switch rapid.IntRange(0, 6).Draw(rt, "rare") {
	case 0:
		r.stampCommand(ClockCommand(rapid.Int64Range(0, 500).Draw(rt, "clock")))
	case 1:
		r.stampCommand(LogStartCommand(ids.Offset(rapid.Int64Range(0, int64(r.replay().end)).Draw(rt, "start"))))
	case 2, 3:
		n := rapid.IntRange(0, len(r.stamped)).Draw(rt, "n")
		r.p.Unstamp(n)
		gone := r.stamped[len(r.stamped)-n:]
		r.stamped = r.stamped[:len(r.stamped)-n]
		r.answered(gone, replica.ErrDropped)
	case 4:
		r.election(rapid.IntRange(0, len(r.stamped)).Draw(rt, "survive"))
	case 5:
		r.moved = rapid.IntRange(r.moved, len(r.entries)).Draw(rt, "to")
		r.checkpoint = r.p.State()
		r.p.Moved(ids.LogIndex(r.moved))
	case 6:
		r.restart()
	}
}

// restart reopens the partition from the last checkpoint, which may lag the applied entries, and makes it the leader
// again.
func (r *partitionAndModel) restart() {
	lost := r.stamped
	r.p.Follow()
	r.answered(lost, replica.ErrNotLeader)
	r.stamped = nil
	r.open(r.checkpoint)
	r.election(0)
}

// election ends the leadership. The next leader, which may be the same replica, still commits the first survive stamped
// entries.
func (r *partitionAndModel) election(survive int) {
	lost := r.stamped
	r.stamped = nil
	r.p.Follow()
	r.answered(lost, replica.ErrNotLeader)
	var es []replica.Entry
	for _, st := range lost[:survive] {
		es = append(es, replica.Entry{Term: r.term, Data: st.pr.Data})
	}
	r.term++
	r.commit(append(es, replica.Entry{Term: r.term})...)
	r.leading = rapid.IntRange(0, 4).Draw(r.rt, "elected") > 0
	if r.leading {
		r.p.Lead(r.term)
	}
}

func (r *partitionAndModel) check() {
	s := r.replay()
	logEnd := r.logEnd(&s)
	if got, want := r.p.Offsets(), (Offsets{s.start, s.end, s.end, logEnd}); got != want {
		r.rt.Fatalf("offsets %+v, want %+v", got, want)
	}
	r.checkState()
	r.checkRead(&s)
	r.checkTimes(&s)
	r.checkEpochs(&s, logEnd)
	if n := len(r.p.producers.slots); n != len(s.producers) {
		r.rt.Fatalf("%d producers, want %d", n, len(s.producers))
	}
}

// checkState compares the state with that of a replica that never led.
func (r *partitionAndModel) checkState() {
	clean, err := New(r.limits)
	if err == nil {
		err = clean.Apply(r.entries)
	}
	if err != nil {
		r.rt.Fatal(err)
	}
	if !bytes.Equal(clean.State(), r.p.State()) {
		r.rt.Fatalf("state\n%x\nwant\n%x", r.p.State(), clean.State())
	}
}

func (r *partitionAndModel) checkRead(s *modelState) {
	at := ids.Offset(rapid.Int64Range(-1, int64(s.end)+1).Draw(r.rt, "read"))
	maxBytes, one := rapid.IntRange(0, 600).Draw(r.rt, "maxBytes"), rapid.Bool().Draw(r.rt, "one")
	res, err := r.p.Read(ReadArgs{Offset: at, MaxBytes: maxBytes, One: one})
	if at < s.start || at > s.end {
		if !errors.Is(err, ErrOffsetOutOfRange) {
			r.rt.Fatalf("read %d of [%d, %d): %v", at, s.start, s.end, err)
		}
		return
	}
	var want [][]byte
	left := maxBytes
	for _, b := range r.batches(0, len(r.entries)) {
		if endOffset(b) <= at {
			continue
		}
		if left -= len(b); left < 0 && !(one && len(want) == 0) {
			break
		}
		want = append(want, b)
	}
	if err != nil || fmt.Sprintf("%x", res.Batches) != fmt.Sprintf("%x", want) {
		r.rt.Fatalf("read %d, %d bytes, one %v: %d batches, want %d, %v",
			at, maxBytes, one, len(res.Batches), len(want), err)
	}
}

func (r *partitionAndModel) checkTimes(s *modelState) {
	ms := int64(rapid.IntRange(-1, 61).Draw(r.rt, "by time"))
	first, largest := noOffset, noOffset
	for _, b := range r.batches(0, len(r.entries)) {
		if err := scanTimes(b, func(o ids.Offset, at int64) bool {
			if o >= s.start && at >= ms && first.Offset < 0 {
				first = TimedOffset{o, at, leaderEpoch(b)}
			}
			if o >= s.start && at > largest.TimestampMS {
				largest = TimedOffset{o, at, leaderEpoch(b)}
			}
			return true
		}); err != nil {
			r.rt.Fatal(err)
		}
	}
	if got, err := r.p.ByTime(ms); err != nil || got != first {
		r.rt.Fatalf("by time %d: %+v, want %+v, %v", ms, got, first, err)
	}
	got, err := r.p.MaxTime()
	if err != nil || got != largest {
		r.rt.Fatalf("max time: %+v, want %+v, %v", got, largest, err)
	}
}

// checkEpochs checks that every epoch ends at the start of the next epoch that has records or is the latest.
func (r *partitionAndModel) checkEpochs(s *modelState, logEnd ids.Offset) {
	for e := ids.LeaderEpoch(-1); e <= r.term.Epoch()+1; e++ {
		want := EpochEnd{-1, -1}
		latest := s.epochs[len(s.epochs)-1]
		switch {
		case e < 0 || e > latest.epoch:
		case e == latest.epoch:
			want = EpochEnd{e, logEnd}
		default:
			want = r.epochEnd(s, e)
		}
		if got := r.p.EpochEnd(e); got != want {
			r.rt.Fatalf("epoch %d of %+v from %d: %+v, want %+v", e, s.epochs, s.start, got, want)
		}
	}
}

// epochEnd returns the expected EpochEnd for an epoch below the latest.
func (r *partitionAndModel) epochEnd(s *modelState, e ids.LeaderEpoch) EpochEnd {
	// Epochs below the log start are dropped from the table, except the epoch that contains the log start.
	table := slices.Clone(s.epochs)
	for len(table) > 1 && table[1].start <= s.start {
		table = table[1:]
	}
	table[0].start = max(table[0].start, s.start)
	out := EpochEnd{e, table[0].start}
	for i, x := range table {
		if x.epoch <= e {
			out = EpochEnd{x.epoch, table[i+1].start}
		}
	}
	return out
}

// TestModel runs random stamps, drops, elections, applies, moves to the cold tier and restarts against the model.
func TestModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		r := &partitionAndModel{rt: rt, model: &model{limits: Config{ProducersMax: 3, ProducerExpiryMS: 200}}}
		r.open(nil)
		r.term++
		r.commit(replica.Entry{Term: r.term})
		r.leading = true
		r.p.Lead(r.term)
		rt.Repeat(r.ops())
	})
}
