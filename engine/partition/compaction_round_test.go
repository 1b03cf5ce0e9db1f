package partition

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

// stepper cleans a history in steps, and counts what the steps cost.
type stepper struct {
	*history
	stepBytes      int64
	keyBytes       int64
	situation      Situation
	entriesLeft    int // the round is interrupted after this many entries
	between        func() error
	read, appended int
}

func newStepper(t testing.TB, seed uint64, change func(*Settings)) *stepper {
	c := compacting
	change(&c.Settings)
	h := &history{fakeLog: newFakeLog(t, c), rng: rand.New(rand.NewPCG(seed, 2)), nowMS: 1e12,
		committed: map[ids.Offset]keyed{}}
	h.lead()
	return &stepper{history: h, stepBytes: 40_000, keyBytes: 1 << 20, entriesLeft: math.MaxInt,
		between: func() error { return nil }}
}

func unchanged(*Settings) {}

func (s *stepper) now() *Situation {
	s.situation.PastMS, s.situation.NowMS, s.situation.StoredBytes = s.nowMS, s.nowMS, s.p.HotBytes()
	return &s.situation
}

func (s *stepper) round() error {
	s.read, s.appended = 0, 0
	r := s.p.BeginRound(s.now(), s.keyBytes, 0)
	submit := func(entry []byte) error {
		if s.entriesLeft--; s.entriesLeft < 0 {
			return errInterrupted
		}
		s.appended += len(entry)
		_, err := s.submit(entry, 0)
		return errors.Join(err, s.between())
	}
	for range 10_000 {
		done, err := r.Step(&Stepping{Situation: *s.now(), StepBytes: s.stepBytes, PieceBytes: int(s.stepBytes / 4),
			Pace: func(bytes int) error { s.read += bytes; return nil }, Append: submit, Commit: submit})
		if errors.Is(err, errInterrupted) {
			return nil
		} else if done || err != nil {
			return err
		}
	}
	return errors.New("the round does not end")
}

// settle runs rounds until none is due.
func (s *stepper) settle() error {
	s.entriesLeft, s.between = math.MaxInt, func() error { return nil }
	for range 200 {
		if !s.p.RoundDue(s.now()) {
			return nil
		}
		if err := s.round(); err != nil {
			return err
		}
	}
	return errors.New("rounds are due forever")
}

// hollow frees all obsolete entries.
func (l *fakeLog) hollow() {
	o := l.p.Obsolete()
	for i, e := range l.entries {
		if o.CoversEntry(e.Index, e.Data) {
			l.entries[i].Data = o.Hollow(e.Data)
			if hollow := l.entries[i].Data; IsHollow(hollow) &&
				(!l.p.SameEntry(e.Data, hollow) || i > 0 && l.p.SameEntry(l.entries[i-1].Data, hollow)) {
				l.t.Fatalf("entry %d is mistaken for another entry once it is hollow", e.Index)
			}
		}
	}
}

// set writes one batch for each of the keys [from, to). An empty value is a tombstone.
func (s *stepper) set(from, to int, value string) {
	for k := from; k < to; k++ {
		r := keyed{fmt.Sprint("key ", k), value, s.nowMS}
		a, err := s.submit(keyedBatch(ids.NoProducer, -1, -1, r), 0)
		if s.committed[a.Base] = r; err != nil {
			s.t.Fatal(err)
		}
	}
}

var longValue = strings.Repeat("v", 900)

// records returns how many records a consumer reads, after checking them.
func (s *stepper) records() int {
	s.t.Helper()
	s.hollow()
	got, err := s.check()
	if err != nil {
		s.t.Fatal(err)
	}
	return len(got)
}

func (s *stepper) must(err error) {
	if s.t.Helper(); err != nil {
		s.t.Fatal(err)
	}
}

// A tombstone stays for delete.retention.ms after its own timestamp if the nodes' clocks were behind when it was
// cleaned. A timestamp far in the future does not keep it forever.
func TestTombstoneOutlivesSlowClocks(t *testing.T) {
	cleaners := map[string]func(*stepper) error{
		"steps":      (*stepper).settle,
		"whole pass": func(s *stepper) error { return s.clean(1<<20, math.MaxInt) },
	}
	for name, clean := range cleaners {
		for _, c := range []struct{ behindMS, keptMS int64 }{
			{0, testDeleteRetentionMS}, {720_000, 720_000 + testDeleteRetentionMS},
			{1e9, producerAheadMaxMS + testDeleteRetentionMS},
		} {
			s := newStepper(t, 1, func(s *Settings) { s.MinDirtyRatio = 0 })
			cleanedMS := s.nowMS
			s.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"deleted", "", cleanedMS + c.behindMS}), 0)
			s.set(0, 1, "value")
			s.must(clean(s))
			for _, later := range []struct{ ms, records int64 }{{c.keptMS - 1, 2}, {c.keptMS + 60_000, 1}} {
				s.nowMS = cleanedMS + later.ms
				s.must(clean(s))
				if got, err := readCommitted(s.p, 1000); err != nil || int64(len(got)) != later.records {
					t.Errorf("%s, %d ms behind: %d records after %d ms, want %d: %v", name, c.behindMS, len(got),
						later.ms, later.records, err)
				}
			}
		}
	}
}

// randomStep is history.step with rounds, hollow entries, and records that nothing supersedes.
func (s *stepper) randomStep(plain bool) error {
	switch op := s.rng.IntN(100); {
	case op < 12:
		s.stepBytes, s.entriesLeft = 600<<s.rng.IntN(5), s.rng.IntN(20)
		s.keyBytes = []int64{100, 400, 1 << 20}[s.rng.IntN(3)]
		s.situation = Situation{GarbageShareMax: []float64{0, 0, 0, 0.05}[s.rng.IntN(4)]}
		if s.rng.IntN(10) == 0 {
			s.situation.MoveBefore, s.situation.MoveBelow = s.p.Applied()/2, s.p.Offsets().HighWatermark/2
		}
		s.between = func() error {
			if s.rng.IntN(4) == 0 {
				s.hollow()
				return s.write()
			}
			return nil
		}
		return s.round()
	case op < 18:
		s.hollow()
	case op < 40 || plain && op < 80:
		k := s.rng.IntN([]int{12, 400}[min(s.rng.IntN(6), 1)])
		s.set(k, k+1+s.rng.IntN(6), []string{"", "value"}[min(s.rng.IntN(40), 1)])
	default:
		return s.history.step(false)
	}
	return nil
}

// follow lets a replica that lags apply some more entries. Whatever it serves must be correct.
func (s *stepper) follow(f *history, entries int) error {
	for _, e := range s.entries[len(f.entries):min(len(f.entries)+entries, len(s.entries))] {
		f.apply(e)
	}
	f.hollow()
	_, err := f.check()
	if err != nil && (len(f.entries) == len(s.entries) || !errors.Is(err, replica.ErrUnavailable)) {
		return fmt.Errorf("follower: %w", err)
	}
	return nil
}

// runSteps returns the first violation of a guarantee in a random history. It may begin with whole passes.
func runSteps(t testing.TB, seed uint64) error {
	s := newStepper(t, seed, unchanged)
	follower := &history{fakeLog: newFakeLog(t, compacting), rng: s.rng, committed: s.committed}
	for step := range 250 {
		var err error
		if seed%4 == 0 && step < 60 {
			err = s.history.step(true)
		} else {
			err = s.randomStep(seed%2 == 1)
		}
		if err == nil {
			_, err = s.check()
		}
		if s.rng.IntN(20) == 0 { // as a follower with a full disk does
			follower.p.AdoptStart(s.p.Offsets().LogStart)
		}
		if follower.nowMS = s.nowMS; err == nil && s.rng.IntN(10) == 0 {
			err = s.follow(follower, s.rng.IntN(60))
		}
		if err != nil {
			return fmt.Errorf("seed %d, step %d: %w", seed, step, err)
		}
	}
	err := s.drain()
	if follower.nowMS = s.nowMS; err == nil {
		err = s.follow(follower, len(s.entries))
	}
	if err == nil && (!reflect.DeepEqual(follower.p.current(), s.p.current()) ||
		!bytes.Equal(follower.p.producers.encode(nil, true), s.p.producers.encode(nil, true))) {
		err = errors.New("the follower has another generation or other producers")
	}
	if err != nil {
		return fmt.Errorf("seed %d: %w", seed, err)
	}
	return nil
}

// drain checks that a deadline leaves one record for each key, and no tombstone.
func (s *stepper) drain() (err error) {
	for s.p.Offsets().LastStable < s.p.Offsets().HighWatermark && err == nil {
		s.nowMS++
		err = s.end()
	}
	settings := compacting.Settings
	settings.MaxCompactionLagMS, s.situation = 1000, Situation{}
	s.p.SetSettings(settings)
	for range 3 {
		s.nowMS += 2 * testDeleteRetentionMS
		err = errors.Join(err, s.settle())
	}
	s.hollow()
	got, checkErr := s.check()
	keys := map[string]bool{}
	for at, r := range got {
		if keys[r.key] || r.value == "" && at+1 < s.p.Offsets().HighWatermark {
			return fmt.Errorf("offset %d with %v is still there", at, r)
		}
		keys[r.key] = true
	}
	return errors.Join(err, checkErr, s.checkTimes())
}

func runAllSteps(t testing.TB, seeds uint64) (err error) {
	for seed := uint64(0); seed < seeds && err == nil; seed++ {
		err = runSteps(t, seed)
	}
	return err
}

func TestSteppedHistory(t *testing.T) {
	if err := runAllSteps(t, steppedSeeds); err != nil {
		t.Fatal(err)
	}
}

const steppedSeeds = 40

// roundCases check what a round rewrites, and what it leaves alone.
var roundCases = map[string]func(t testing.TB) error{
	"distinct keys are not rewritten": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		s.set(0, 1000, longValue)
		if s.must(s.settle()); s.appended > 10_000 || s.p.Generation().Horizon != 1000 {
			return fmt.Errorf("%d bytes were appended up to %+v", s.appended, s.p.Generation())
		}
		return nil
	},
	"new records that stay are read once": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		s.set(0, 600, longValue)
		for k := 0; k < 600; k += 10 {
			s.set(k, k+1, longValue)
		}
		stored := int(s.p.HotBytes())
		if s.must(s.round()); s.read > stored*11/10 {
			return fmt.Errorf("%d bytes were read to clean %d bytes", s.read, stored)
		}
		if s.must(s.drain()); s.records() != 600 {
			return fmt.Errorf("%d records are left after the deadline", s.records())
		}
		return nil
	},
	"a deadline rewrites only what has changed": func(t testing.TB) error {
		s := newStepper(t, 0, func(s *Settings) { s.MaxCompactionLagMS = 1000 })
		s.set(0, 2000, longValue)
		s.set(1980, 2000, longValue)
		s.nowMS += 1000
		if s.must(s.settle()); s.appended > 2000*len(longValue)/20 || s.records() != 2000 {
			return fmt.Errorf("%d bytes were appended, and %d records are left", s.appended, s.records())
		}
		return nil
	},
	"garbage adds up over rounds": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		s.set(0, 1000, longValue)
		for round := range 7 {
			for k := round; k < 1000; k += 10 {
				s.set(k, k+1, longValue)
			}
			if s.must(s.round()); round < 3 && s.appended > 20_000 {
				return fmt.Errorf("round %d has appended %d bytes", round, s.appended)
			}
		}
		if n := s.records(); n > 1300 {
			return fmt.Errorf("%d records are left", n)
		}
		return nil
	},
	"a new leader resumes": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		s.set(0, 1000, longValue)
		s.must(s.settle())
		s.set(0, 1000, longValue)
		for restarts := 0; s.p.RoundDue(s.now()); restarts++ {
			if s.entriesLeft = 8; restarts == 50 {
				return errors.New("the round makes no progress")
			}
			s.must(errors.Join(s.round(), s.restart()))
		}
		if n := s.records(); n != 1000 {
			return fmt.Errorf("%d records are left", n)
		}
		return nil
	},
	"old timestamps cause two rounds within the maximum lag": func(t testing.TB) error {
		s, rounds := newStepper(t, 0, func(s *Settings) { s.MaxCompactionLagMS = 20_000 }), 0
		s.set(0, 100, longValue)
		for s.must(s.settle()); s.nowMS < 1e12+20_000; s.nowMS += 1000 {
			s.mustSubmit(keyedBatch(ids.NoProducer, -1, -1, keyed{"hot", "v", 1}), 0)
			if s.p.RoundDue(s.now()) {
				rounds++
				s.must(s.round())
			}
		}
		if rounds == 0 || rounds > 2 {
			return fmt.Errorf("%d rounds", rounds)
		}
		return nil
	},
	"a deleted value goes before its tombstone": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		s.set(0, 200, longValue)
		s.set(50, 51, "")
		s.set(200, 201, longValue)
		s.must(s.round())
		s.nowMS += 2 * testDeleteRetentionMS
		s.must(s.settle())
		if got, err := s.check(); err != nil || len(got) != 200 {
			return fmt.Errorf("%d records are left: %w", len(got), err)
		}
		return nil
	},
	"a deleted value goes although its key returns": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		s.set(0, 200, longValue)
		s.set(50, 51, "")
		s.set(50, 51, longValue)
		s.must(s.round())
		if got, err := s.check(); err != nil || got[50].key != "" {
			return fmt.Errorf("offset 50 has the key %q: %w", got[50].key, err)
		}
		return nil
	},
	"small ranges merge": func(t testing.TB) error {
		s := newStepper(t, 0, unchanged)
		for k := range 200 {
			s.set(k, k+1, "stays")
			s.set(1000, 1001, longValue)
			s.must(s.round())
		}
		if g := s.p.current(); len(g.pieces) > 20 || len(g.ranges) > 2 || s.records() > 220 {
			return fmt.Errorf("%d pieces in %d ranges hold %d records", len(g.pieces), len(g.ranges), s.records())
		}
		return nil
	},
}

func TestRounds(t *testing.T) {
	for name, run := range roundCases {
		if err := run(t); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A record whose timestamp is years ahead counts from its arrival.
func TestFutureTimestamp(t *testing.T) {
	s := newStepper(t, 0, func(s *Settings) { s.MinCompactionLagMS, s.MaxCompactionLagMS = 5000, 5000 })
	s.nowMS += 1e11
	s.set(0, 1, "old")
	s.set(0, 1, "new")
	for s.nowMS -= 1e11; s.nowMS < 1e12+5000; s.nowMS += 100 {
		if s.set(1, 2, "v"); s.p.RoundDue(s.now()) {
			t.Fatalf("a round is due after %d ms", s.nowMS-1e12)
		}
	}
	s.must(s.settle())
	if b, err := s.p.batchAt(0); err != nil || baseOffset(b) != 1 {
		t.Errorf("the old value is still there: %v", err)
	}
}

// Retention deletes original batches and rewritten records alike, and their entries become obsolete.
func TestRetentionOfRanges(t *testing.T) {
	s := newStepper(t, 0, func(s *Settings) { s.RetentionBytes = 100_000 })
	s.set(0, 600, longValue)
	s.set(100, 290, longValue)
	s.must(s.round())
	for _, command := range s.p.Housekeep(s.nowMS, nil) {
		s.must(s.command(command))
	}
	stored := 0
	records := s.records()
	for _, e := range s.entries {
		if !IsHollow(e.Data) {
			stored += len(e.Data)
		}
	}
	if records < 100 || records > 190 || stored > 200_000 {
		t.Errorf("%d records are left in %d bytes", records, stored)
	}
}

// The records before many hollow entries can be moved, so that the log's first entry advances.
func TestMoveOldRecords(t *testing.T) {
	s := newStepper(t, 0, unchanged)
	s.set(0, 50, longValue)
	for range 300 {
		s.set(50, 51, longValue)
	}
	s.must(s.settle())
	if last, _, _ := s.p.Expired(); last > 1 {
		t.Fatalf("the entries up to %d have expired", last)
	}
	end := s.p.Applied()
	s.situation.MoveBefore, s.situation.MoveBelow = end+1, 350
	s.must(s.settle())
	if last, offset, ok := s.p.Expired(); last < end || offset != 350 || !ok || s.records() != 51 {
		t.Errorf("the entries up to %d and offset %d have expired, and %d records are left", last, offset, s.records())
	}
}

// A forced recovery from a replica that lags loses the records of its hollow entries, but nothing else.
func TestRecoveryWithHollowEntries(t *testing.T) {
	for seed := range uint64(60) {
		s := newStepper(t, seed, unchanged)
		for range 150 {
			s.must(s.randomStep(seed%2 == 1))
		}
		c, received := compacting, slices.Clone(s.entries[:s.rng.IntN(len(s.entries))])
		if seed%3 == 0 {
			c.State = s.p.State()
		}
		s.fakeLog = newFakeLog(t, c)
		for _, e := range received {
			s.apply(e)
		}
		s.term = 1000
		s.lead()
		if _, err := readCommitted(s.p, 1<<20); err != nil {
			t.Fatalf("seed %d, before any append: %v", seed, err)
		}
		for id := range ids.ProducerID(len(s.writers)) {
			s.mustSubmit(Marker{Producer: id, CoordinatorEpoch: -1}.Batch(), 0)
		}
		s.set(1000, 1001, "new")
		for range 2 {
			got, err := readCommitted(s.p, 1<<20)
			for at, r := range got {
				if r != s.committed[at] {
					t.Fatalf("seed %d: offset %d has %v", seed, at, r)
				}
			}
			_, stateErr := New(Config{State: s.p.State()})
			if s.entriesLeft = math.MaxInt; len(got) == 0 || err != nil || stateErr != nil {
				t.Fatalf("seed %d: %d records: %v, %v", seed, len(got), err, stateErr)
			}
			s.between = func() error { return nil }
			s.must(s.round())
		}
	}
}

// A step of the next round covers offsets below a log start that a follower has adopted early.
func TestStepsIgnoreAdoptedStart(t *testing.T) {
	s, follower := newStepper(t, 0, unchanged), newFakeLog(t, compacting)
	s.set(0, 300, longValue)
	for _, e := range s.entries {
		follower.apply(e)
	}
	follower.p.AdoptStart(200)
	for range 2 {
		s.set(300, 301, longValue)
		s.must(s.round())
	}
	for _, e := range s.entries[len(follower.entries):] {
		follower.apply(e)
	}
	if !reflect.DeepEqual(follower.p.current(), s.p.current()) {
		t.Errorf("the follower has %+v, and the leader %+v", follower.p.current(), s.p.current())
	}
}

// After a forced recovery, one survivor has a state from a snapshot and the other has only applied the entries. Both
// accept the steps of either leader, and the follower then has all of the leader's records.
func TestTwoSurvivors(t *testing.T) {
	for seed := range uint64(20) {
		s := newStepper(t, seed, unchanged)
		for range 150 {
			s.must(s.randomStep(true))
		}
		ahead, received := compacting, s.entries[:s.rng.IntN(len(s.entries))]
		ahead.State = s.p.State()
		logs := []*fakeLog{newFakeLog(t, ahead), newFakeLog(t, compacting)}
		leader, follower := logs[seed%2], logs[1-seed%2]
		for _, e := range received {
			leader.apply(e)
		}
		s.fakeLog, leader.term = leader, 1000
		s.lead()
		for id := range ids.ProducerID(len(s.writers)) {
			s.mustSubmit(Marker{Producer: id, CoordinatorEpoch: -1}.Batch(), 0)
		}
		s.must(s.command(LogStartCommand(min(follower.p.start, s.p.Offsets().HighWatermark))))
		s.set(1000, 1001, "new")
		s.keyBytes, s.situation = 1<<20, Situation{MoveBefore: s.p.Applied(), MoveBelow: s.p.Offsets().HighWatermark}
		s.must(s.settle())
		for _, e := range leader.entries {
			follower.apply(e)
		}
		got, err := readCommitted(follower.p, 1<<20)
		want, leaderErr := readCommitted(leader.p, 1<<20)
		// A follower that has lost a list of aborted transactions starts its log after that list's offsets.
		maps.DeleteFunc(want, func(at ids.Offset, _ keyed) bool { return at < follower.p.Offsets().LogStart })
		_, stateErr := New(Config{State: follower.p.State()})
		if err = errors.Join(err, leaderErr, stateErr); err != nil || len(got) < len(want) ||
			follower.p.current().steps != leader.p.current().steps {
			t.Errorf("seed %d: the survivors have %d and %d records: %v", seed, len(want), len(got), err)
		}
	}
}
