package partition

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"runtime"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
)

const dayMS = 24 * 60 * 60 * 1000

// budgeted returns a leader at cluster level 9.
func budgeted(t testing.TB, c Config) *fakeLog {
	c.Settings = Settings{RetentionMS: -1, RetentionBytes: -1, ProducerExpiryMS: dayMS}
	l := newFakeLog(t, c)
	l.lead()
	return l
}

func budgetFor(producers int64) *ProducerBudget {
	return NewProducerBudget(producers * producerMemoryBytes)
}

func (l *fakeLog) commands(list ...[]byte) {
	for _, c := range list {
		if c == nil {
			continue
		}
		if err := l.command(c); err != nil {
			l.t.Fatal(err)
		}
	}
}

// crowd lets each of the producers [0, n) write its first batch.
func (l *fakeLog) crowd(n int) {
	for id := range ids.ProducerID(n) {
		l.commands(l.p.KeepCommand())
		l.put(idem(id, 0, 0, 1))
	}
}

// housekeep returns how many producers are left after a round of Housekeep at each of the given times.
func (l *fakeLog) housekeep(times ...int64) int {
	for _, ms := range times {
		l.commands(l.p.Housekeep(ms, nil)...)
	}
	return len(l.p.Producers())
}

// A replica knows all recent producers after a replay and after a snapshot, whatever its own budget and level are.
func TestRecentProducersAreKept(t *testing.T) {
	for _, transactional := range []bool{false, true} {
		l := budgeted(t, Config{ProducersMax: 8})
		if transactional {
			l.mustSubmit(keyedBatch(1000, 0, 0, keyed{"k", "v", 1}), 10)
		}
		l.crowd(100)
		for _, snapshot := range [][]byte{nil, l.p.State()} {
			budget := budgetFor(1)
			other := newFakeLog(t, Config{ProducersMax: 8, Budget: budget})
			if err := other.p.Restore(snapshot); err != nil {
				t.Fatal(err)
			}
			for _, e := range l.entries {
				other.apply(e)
			}
			if !bytes.Equal(other.p.State(), l.p.State()) || budget.Stats().Producers != int64(len(l.p.Producers())) {
				t.Fatalf("the replicas differ: %+v", budget.Stats())
			}
			other.term = l.term
			other.lead()
			other.sendAll(1, []send{{idem(0, 0, 0, 1), replica.ErrAgain}})
		}
	}
}

// While the command that lifts the limit is missing, the leader refuses instead of evicting. Below cluster level 9, it
// writes nothing that an older dyno cannot read.
func TestKeepCommand(t *testing.T) {
	l := budgeted(t, Config{ProducersMax: 1})
	l.sendAll(1, []send{{idem(0, 0, 0, 1), nil}, {idem(1, 0, 0, 1), errKeepPending}})
	l.housekeep(0)
	l.sendAll(1, []send{{idem(1, 0, 0, 1), nil}, {idem(0, 0, 0, 1), replica.ErrAgain}})

	old := budgeted(t, Config{ProducersMax: 8, Budget: budgetFor(1)})
	old.p.SetSettings(Settings{RetentionMS: -1, RetentionBytes: -1})
	if old.crowd(20); old.housekeep(1e12, 1e11) != 8 || old.p.State()[0] != stateVersion || len(old.entries) != 22 {
		t.Errorf("%d entries lead to the state %x", len(old.entries), old.p.State())
	}
}

func TestProducerBudget(t *testing.T) {
	budget := budgetFor(4)
	a, b := budgeted(t, Config{Budget: budget}), budgeted(t, Config{Budget: budget})
	want := func(when string, producers int64) {
		t.Helper()
		if s := budget.Stats(); s.Producers != producers {
			t.Fatalf("%s: %+v, want %d producers", when, s, producers)
		}
	}
	a.crowd(3)
	if err := b.stamp(newAppend(t, idem(9, 0, 0, 1).encode())); err != nil {
		t.Fatal(err)
	}
	a.sendAll(1, []send{
		{idem(3, 0, 0, 1), errNodeProducers}, {idem(0, 0, 1, 1), nil}, {idem(1, 1, 0, 1), nil}, {plain(1), nil},
	})
	b.p.Follow()
	want("after a rollback", 3)
	a.sendAll(1, []send{{idem(3, 0, 1, 1), replica.ErrOverloaded}, {idem(3, 0, 0, 1), nil}})
	a.mustSubmit(Marker{Producer: 4, DecidedMS: 1}.Batch(), 0)
	if _, err := a.submit(Marker{Producer: 5, DecidedMS: 1}.Batch(), 0); !errors.Is(err, errNodeProducers) {
		t.Errorf("a marker far beyond the budget: %v", err)
	}
	internal := budgeted(t, Config{Budget: budget, AdmitAll: true})
	internal.crowd(2)
	want("beyond the budget", 7)
	internal.p.ReleaseBudget()
	internal.put(idem(9, 0, 0, 1))
	want("after a removal", 5)
	a.housekeep(1e12, 1e12+dayMS/2, 1e12+dayMS)
	want("after the expiry", 0)
}

// A transaction whose batch was refused can end, whatever the size of its topic is.
func TestMarkerFollowsRefusedBatch(t *testing.T) {
	const most = 320
	for _, own := range []int{0, 1, most / 16, most / 8, most / 4, most} {
		budget := budgetFor(most)
		l := budgeted(t, Config{Budget: budget, Topic: ids.TopicID{1}})
		l.crowd(own)
		others := budgeted(t, Config{Budget: budget, Topic: ids.TopicID{2}, AdmitAll: true})
		others.crowd(int(budget.limit(int64(own))) - own)
		l.sendAll(1, []send{{idem(most, 0, 0, 1), errNodeProducers}})
		if _, err := l.submit(Marker{Producer: most, DecidedMS: 1}.Batch(), 0); err != nil {
			t.Errorf("the marker of a topic with %d producers: %v", own, err)
		}
	}
}

// Short-lived producers on many partitions are refused in their own topics, whether one topic or several topics have
// them, and also if their transactions leave markers. Another topic still gets new producers.
func TestProducerBudgetFallsOnItsCause(t *testing.T) {
	const most, partitions = 2000, 50
	for topics := 1; topics <= 10; topics += 3 {
		for _, markers := range []bool{false, true} {
			budget := budgetFor(most)
			var crowded []*fakeLog
			for i := range partitions {
				crowded = append(crowded, budgeted(t, Config{Budget: budget, Topic: ids.TopicID{1, byte(i % topics)}}))
			}
			for id := range ids.ProducerID(2 * most / partitions) {
				for _, l := range crowded {
					if _, err := l.submit(idem(id, 0, 0, 1).encode(), 0); err != nil && markers {
						_, _ = l.submit(Marker{Producer: id, DecidedMS: 1}.Batch(), 0)
					}
				}
			}
			quiet := budgeted(t, Config{Budget: budget, Topic: ids.TopicID{2}})
			quiet.crowd(most / 25)
			crowded[0].sendAll(1, []send{{idem(most, 0, 0, 1), errNodeProducers}, {idem(0, 0, 0, 1), replica.ErrAgain}})
			used, percents := budget.Stats().Producers, budget.TopicPercents()
			if used < most || used > most*11/8 || len(percents) != topics+1 || percents[ids.TopicID{}] >= 100 {
				t.Errorf("%d topics: %d producers, and the percentages %v", topics, used, percents)
			}
			for _, l := range append(crowded, quiet, quiet) {
				l.p.ReleaseBudget()
			}
			if len(budget.table().byID) > 0 || budget.TopicPercents() != nil {
				t.Errorf("the budget still tracks %d topics", len(budget.table().byID))
			}
		}
	}
}

func TestProducerExpiry(t *testing.T) {
	const at, most = int64(1e12), math.MaxInt32
	for name, tt := range map[string]struct {
		expiryMS int64
		keptAt   []int64
		goneAt   int64
	}{
		"smallest":            {1, []int64{at}, at + 1},
		"largest":             {most, []int64{at, at + most/2, at + most*3/4}, at + most},
		"clock jumps forward": {dayMS, []int64{at, 2 * at}, 2*at + dayMS/2},
		"clock was ahead":     {dayMS, []int64{2 * at, at, at + dayMS/2}, at + dayMS},
		"unknown time":        {dayMS, []int64{at, 0, at + dayMS/2}, at + dayMS},
	} {
		l := budgeted(t, Config{})
		l.crowd(1)
		l.p.SetSettings(Settings{RetentionMS: -1, RetentionBytes: -1, ProducerExpiryMS: tt.expiryMS})
		if before, after := l.housekeep(tt.keptAt...), l.housekeep(tt.goneAt); before != 1 || after != 0 {
			t.Errorf("%s: %d producers before the expiry, and %d after it", name, before, after)
		}
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC() // empties the pools
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// The largest table takes no more memory than the budget charges, fits into a checkpoint, and is freed by the expiry.
func TestLargestProducerTable(t *testing.T) {
	l, before := budgeted(t, Config{}), liveHeap()
	l.commands(encodeCommand(kindKeep, dayMS))
	const n = keptProducersMax + keptProducersMax/markerDivisor
	for i := range n * rememberedBatches {
		in := BatchInfo{ProducerID: ids.ProducerID(i / rememberedBatches), BaseSequence: int32(i % rememberedBatches)}
		l.p.producers.apply(&in, nil, 0)
	}
	if used, state := liveHeap()-before, len(l.p.State()); used > n*producerMemoryBytes || state > 32<<20 {
		t.Errorf("a producer takes %d bytes, and the state has %d bytes", used/n, state)
	}
	l.housekeep(1e12, 1e12+dayMS/2)
	l.sendAll(1, []send{{idem(n, 0, 0, 1), errPartitionProducers}, {idem(7, 0, 5, 1), nil}})
	if left, used := l.housekeep(1e12+dayMS), liveHeap()-before; left != 1 || used > 1<<20 {
		t.Errorf("%d producers take %d bytes", left, used)
	}
	l.sendAll(1, []send{{idem(n, 0, 0, 1), nil}, {idem(7, 0, 5, 1), replica.ErrAgain}})
}

// Refusals have a budget and expire. No batch overtakes a refused batch that the table had no room for.
func TestRefusalsOverflow(t *testing.T) {
	budget := budgetFor(100)
	l := budgeted(t, Config{Budget: budget})
	l.put(plain(1))
	for id := range ids.ProducerID(200) {
		l.p.Refused(idem(id, 0, 0, 1).encode(), replica.ErrOverloaded)
	}
	for id := range ids.ProducerID(200) {
		l.sendAll(1, []send{{idem(id, 0, 1, 1), replica.ErrOverloaded}})
	}
	now := time.Now()
	for i, want := range []int64{25, 25, 0} {
		if l.p.ExpireRefusals(now.Add(time.Duration(i) * refusedAge / 2)); budget.refusals.Load() != want {
			t.Errorf("step %d: %d refusals are tracked, want %d", i, budget.refusals.Load(), want)
		}
	}
	l.sendAll(1, []send{{idem(500, 0, 9, 1), nil}})
}

// The last stable offset is right while many transactions end in any order.
func TestManyOpenTransactions(t *testing.T) {
	const n = 5 * shortUnstable
	l, ended, stable := budgeted(t, Config{}), map[int]bool{}, 0
	for id := range ids.ProducerID(n) {
		l.mustSubmit(keyedBatch(id, 0, 0, keyed{"k", "v", 1}), 10)
	}
	for i := range n - 1 {
		id := i * 107 % n
		l.mustSubmit(Marker{Producer: ids.ProducerID(id), DecidedMS: 11}.Batch(), 0)
		for ended[id] = true; ended[stable]; {
			stable++
		}
		if o, a := l.p.Offsets(), l.p.aborted.recent[i]; int(o.LastStable) != stable || int(a.First) != id {
			t.Fatalf("after the abort %+v: %+v, want the last stable offset %d", a, o, stable)
		}
	}
}

// BenchmarkProducers measures the life of the producers of one partition: their first batches, a checkpoint and its
// reload, the ends of their transactions, and their expiry.
func BenchmarkProducers(b *testing.B) {
	for _, kind := range []string{"idempotent", "transactional"} {
		for _, n := range []ids.ProducerID{10_000, 100_000} {
			b.Run(fmt.Sprintf("%s/%d", kind, n), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					l, open := budgeted(b, Config{}), n
					if kind == "idempotent" {
						l.crowd(int(n))
						open = 0
					}
					for id := range open {
						l.commands(l.p.KeepCommand())
						l.mustSubmit(keyedBatch(id, 0, 0, keyed{"k", "v", 1}), 10)
					}
					_, err := New(Config{State: l.p.State()})
					for id := range open {
						l.mustSubmit(Marker{Producer: id, Commit: true, DecidedMS: 11}.Batch(), 0)
					}
					if left := l.housekeep(1e12, 1e12+dayMS/2, 1e12+dayMS); left > 0 || err != nil {
						b.Fatal(left, err)
					}
				}
			})
		}
	}
}
