package txn

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/coordinator/coordinatortest"
	"dyno/engine/ids"
	"dyno/engine/partition"
)

// bed is a shard on a simulated clock. It coordinates the transactional id x, and records the first failed check.
type bed struct {
	*Shard
	log      *coordinatortest.Log
	counters Counters
	err      error

	idMemory, openMemory  coordinator.Budget
	stateLags, offsetsLag atomic.Bool // another site lacks the records

	mu      sync.Mutex
	nextID  ids.ProducerID
	down    bool // the partitions accept no marker
	markers []partition.Marker
}

const testTimeoutMS = 10_000

var somePartitions = []Partitions{{Topic: "t", ID: ids.TopicID{1}, Numbers: []ids.Partition{0, 1}}}

func newBed() *bed {
	b := &bed{log: new(coordinatortest.Log)}
	b.idMemory.Bytes, b.openMemory.Bytes = 1<<40, 1<<40
	return b
}

func onBed(t *testing.T, scenario func(*bed)) (err error) {
	synctest.Test(t, func(*testing.T) {
		b := newBed()
		b.reopen()
		scenario(b)
		b.Close()
		err = b.err
	})
	return err
}

// pass lets simulated time pass.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// reopen replaces the shard, as a new coordinator does.
func (b *bed) reopen() {
	b.start()
	synctest.Wait()
}

// start is like reopen, but does not wait for the load.
func (b *bed) start() {
	if b.Shard != nil {
		b.Close()
	}
	now := func() int64 { return time.Now().UnixMilli() }
	b.Shard = Open(Config{
		Log: b.log, Barrier: true, NowMS: now, PastMS: now, Counters: &b.counters, Sites: b,
		IDMemory: b.idMemory.Share(1), OpenMemory: b.openMemory.Share(1),
		Logger:   slog.New(slog.DiscardHandler),
		Settings: func() Settings { return Settings{TimeoutMax: time.Minute, Expiry: time.Hour} },
		NewProducerID: func(context.Context) (ids.ProducerID, error) {
			b.mu.Lock()
			defer b.mu.Unlock()
			b.nextID++
			return b.nextID, nil
		},
		Mark: func(_ context.Context, m partition.Marker, to []Partitions) []Partitions {
			b.mu.Lock()
			defer b.mu.Unlock()
			if b.down {
				return to
			}
			b.markers = append(b.markers, m)
			return nil
		},
	})
}

func (b *bed) AwaitState(context.Context, []Partitions) bool   { return !b.stateLags.Load() }
func (b *bed) AwaitOffsets(context.Context, []Partitions) bool { return !b.offsetsLag.Load() }

func (b *bed) wantPhase(want Phase) {
	pass(markPauseMax)
	state, _ := b.Describe(context.Background(), "x")
	b.want("the phase", state.Phase, want)
}

func (b *bed) setDown(down bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.down = down
}

func (b *bed) want(what string, got, want any) {
	if got != want && b.err == nil {
		b.err = fmt.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

// wantMarkers checks the outcomes of all markers so far, and that their times increase.
func (b *bed) wantMarkers(commits ...bool) {
	pass(markPauseMax)
	b.mu.Lock()
	defer b.mu.Unlock()
	var got []bool
	for i, m := range b.markers {
		got = append(got, m.Commit)
		b.want("the time of a marker increases", i == 0 || m.DecidedMS > b.markers[i-1].DecidedMS, true)
	}
	b.want(fmt.Sprintf("markers %+v commit as in %v", b.markers, commits), slices.Equal(got, commits), true)
}

func (b *bed) init(current *Producer, want Code) Producer {
	p, code := b.Init(context.Background(), "x", testTimeoutMS, current)
	b.want("Init", code, want)
	return p
}

func (b *bed) join(p Producer, add bool, want Code) int64 {
	startMS, code := b.Join(context.Background(), Join{ID: "x", Producer: p, Topics: somePartitions, Add: add})
	b.want("Join", code, want)
	return startMS
}

const commit, abort, bump, keep = true, false, true, false

func (b *bed) end(p Producer, commit, bump bool, want Code) Producer {
	next, code := b.End(context.Background(), "x", p, commit, bump)
	b.want(fmt.Sprintf("End of %+v with commit %t", p, commit), code, want)
	return next
}

var scenarios = map[string]func(*bed){
	"each step waits until the sites store the previous step": func(b *bed) {
		p := b.init(nil, OK)
		b.stateLags.Store(true)
		b.offsetsLag.Store(true)
		b.join(p, true, NotAvailable)
		b.join(p, false, NotAvailable)
		b.end(p, commit, bump, NotAvailable)
		b.wantPhase(Ongoing)
		b.offsetsLag.Store(false)
		b.end(p, commit, bump, NotAvailable)
		b.reopen()
		b.end(p, commit, bump, NotAvailable)
		b.wantMarkers()
		b.offsetsLag.Store(true)
		b.stateLags.Store(false)
		b.wantMarkers(commit)
		b.wantPhase(PrepareCommit)
		b.offsetsLag.Store(false)
		b.wantPhase(CompleteCommit)
		p = b.end(p, commit, bump, OK)
		b.join(p, true, OK)
		b.stateLags.Store(true)
		b.want("Veto", b.Veto(context.Background(), p), NotAvailable)
	},
	"a vetoed transaction cannot commit": func(b *bed) {
		for _, protocol := range []bool{keep, bump} {
			p := b.init(nil, OK)
			b.join(p, true, OK)
			b.want("Veto", b.Veto(context.Background(), p), OK)
			b.reopen()
			b.end(p, commit, protocol, Fenced)
			b.end(p, commit, protocol, Fenced)
		}
		b.wantMarkers(abort, abort)
	},
	"a veto lasts for its epoch": func(b *bed) {
		p := b.init(nil, OK)
		b.want("Veto", b.Veto(context.Background(), p), OK)
		b.join(p, true, OK) // The operator's marker may still be on its way.
		b.end(p, commit, keep, Fenced)
		p = b.init(nil, OK)
		b.want("Veto", b.Veto(context.Background(), p), OK)
		p = b.end(p, abort, bump, OK)
		b.join(p, true, OK)
		b.setDown(true)
		b.end(p, commit, bump, OK)
		b.want("Veto of a decided commit", b.Veto(context.Background(), p), InvalidState)
	},
	"old protocol": func(b *bed) {
		p := b.init(nil, OK)
		b.join(p, false, InvalidState)
		b.end(p, abort, keep, InvalidState)
		start := b.join(p, true, OK)
		b.want("the verified start", b.join(p, false, OK), start)
		b.want("the next producer", b.end(p, commit, keep, OK), p)
		b.end(p, commit, keep, OK)
		b.end(p, abort, keep, InvalidState)
		b.join(p, false, InvalidState) // a late batch
		next := b.join(p, true, OK)    // in the same millisecond
		b.end(p, abort, keep, OK)
		b.wantMarkers(commit, abort)
		decided := b.markers[0].DecidedMS
		b.want("the first marker lies between the starts", start < decided && decided <= next, true)
	},
	"a late request does not affect the next transaction": func(b *bed) {
		first := b.init(nil, OK)
		b.end(first, commit, bump, InvalidState)
		b.join(first, true, OK)
		second := b.end(first, commit, bump, OK)
		b.want("a retry", b.end(first, commit, bump, OK), Producer{first.ID, first.Epoch + 1})
		b.end(first, abort, bump, InvalidState)
		b.join(first, true, Fenced)
		b.join(second, true, OK)
		b.end(first, commit, bump, Fenced)
		b.init(&first, Fenced)
		b.wantMarkers(commit)
		b.want("the epoch of the marker", b.markers[0].Epoch, second.Epoch)
	},
	"a new producer fences a zombie": func(b *bed) {
		zombie := b.init(nil, OK)
		b.join(zombie, true, OK)
		p := b.init(nil, OK)
		b.wantMarkers(abort)
		b.want("the marker fences the zombie", b.markers[0].Epoch > zombie.Epoch && p.Epoch > b.markers[0].Epoch, true)
		b.reopen()
		b.join(zombie, true, Fenced)
		b.end(zombie, commit, bump, Fenced)
		b.init(&zombie, Fenced)
		b.join(Producer{p.ID + 1, p.Epoch}, true, InvalidMapping)
		next := b.init(&p, OK)
		b.want("a retry of Init", b.init(&p, OK), next)
	},
	"timeout": func(b *bed) {
		p := b.init(nil, OK)
		b.join(p, true, OK)
		pass(testTimeoutMS / 2 * time.Millisecond)
		b.reopen()
		b.wantMarkers()
		pass(testTimeoutMS/2*time.Millisecond + timeoutInterval)
		b.wantMarkers(abort)
		b.end(p, commit, bump, Fenced)
		b.end(p, commit, keep, Fenced)
		b.join(b.init(&p, OK), true, OK)
		b.want("forced aborts", b.counters.Forced.Load(), int64(1))
		_, code := b.Init(context.Background(), "x", 60_001, nil)
		b.want("a long timeout", code, InvalidTimeout)
	},
	"a new coordinator finishes a commit": func(b *bed) {
		p := b.init(nil, OK)
		b.join(p, true, OK)
		b.setDown(true)
		next := b.end(p, commit, bump, OK)
		b.join(next, true, Concurrent)
		b.reopen()
		b.setDown(false)
		b.wantMarkers(commit)
		b.join(next, true, OK)
	},
	"nothing follows from a decision that is not committed": func(b *bed) {
		p := b.init(nil, OK)
		b.join(p, true, OK)
		b.log.Refuse(errors.New("full"))
		b.end(p, commit, bump, NotCoordinator)
		b.wantMarkers()
		b.log.Refuse(nil)
		b.reopen()
		b.end(p, abort, bump, OK)
		b.wantMarkers(abort)
	},
	"a deposed coordinator confirms nothing": func(b *bed) {
		p := b.init(nil, OK)
		b.join(p, true, OK)
		b.end(p, commit, keep, OK)
		b.wantMarkers(commit)
		b.log.Lose()
		b.end(p, commit, keep, NotCoordinator)
		b.join(p, false, NotCoordinator)
	},
	"the epoch overflows": func(b *bed) {
		p := b.init(nil, OK)
		nearEnd := func() {
			b.Shard.mu.Lock()
			defer b.Shard.mu.Unlock()
			p.Epoch = math.MaxInt16 - 1
			b.entries["x"].Producer = p
		}
		nearEnd()
		b.join(p, true, OK)
		next := b.end(p, commit, bump, OK)
		b.wantMarkers(commit)
		b.want("the marker", Producer{b.markers[0].Producer, b.markers[0].Epoch}, Producer{p.ID, math.MaxInt16})
		b.reopen()
		b.want("a retry", b.end(p, commit, bump, OK), Producer{p.ID + 1, 0})
		p = next
		nearEnd()
		b.want("Init", b.init(&p, OK), Producer{p.ID + 1, 0})
		b.want("a retry of Init", b.init(&p, OK), Producer{p.ID + 1, 0})
		b.join(p, true, Fenced)
	},
	"a new producer leaves a wrong time behind": func(b *bed) {
		old := b.init(nil, OK)
		b.Shard.mu.Lock()
		b.entries["x"].UpdateMS += time.Hour.Milliseconds()
		b.Shard.mu.Unlock()
		p := b.init(nil, OK)
		b.want("the start", b.join(p, true, OK), time.Now().UnixMilli())
		b.want("a new producer id", p.ID != old.ID, true)
	},
	"a topic without partitions is not stored": func(b *bed) {
		_, code := b.Join(context.Background(), Join{
			ID: "x", Producer: b.init(nil, OK), Add: true,
			Topics: append([]Partitions{{Topic: "any"}}, somePartitions...),
		})
		state, _ := b.Describe(context.Background(), "x")
		b.want("the topics", code == OK && len(state.Topics) == 1, true)
	},
	"an unused id expires": func(b *bed) {
		p := b.init(nil, OK)
		pass(time.Hour - expiryInterval)
		_, code := b.Describe(context.Background(), "x")
		b.want("Describe", code, OK)
		pass(2 * expiryInterval)
		b.reopen()
		b.join(p, true, InvalidMapping)
	},
}

func TestScenarios(t *testing.T) {
	for name, scenario := range scenarios {
		if err := onBed(t, scenario); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}
