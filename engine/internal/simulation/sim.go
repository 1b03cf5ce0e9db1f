package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// Config is one run of a simulation. A zero field means its default.
type Config struct {
	Seed uint64
	// Length is for how long clients work and things fail: 30 s of the cluster's time.
	Length time.Duration
	// Messages has the trace show what travels between hosts.
	Messages bool
}

// Result is what a run did.
type Result struct {
	Counts
	Hash       uint64 // of everything that happened
	Violations []string
	Trace      []string // its end
}

// String is one line.
func (r *Result) String() string { return fmt.Sprintf("%016x %+v", r.Hash, r.Counts) }

// run is one simulation. Each of its goroutines has a source of chance of its own.
type run struct {
	cfg      Config
	t        *trace
	c        *cluster
	facts    *facts
	parts    []part
	machines atomic.Int64
	admin    *kadm.Client
	level    atomic.Int64 // to which the cluster was raised
	store    *store       // nil without a restore
	copied   *copied      // the last backup
}

// Simulate plays one seed. The caller is in a bubble of testing/synctest.
func Simulate(cfg Config) *Result {
	if cfg.Length == 0 {
		cfg.Length = 30 * time.Second
	}
	seedRuntime(cfg.Seed + 1)
	t := newTrace()
	t.messages = cfg.Messages
	r := &run{cfg: cfg, t: t, facts: newFacts(t)}
	if restores(cfg.Seed) {
		r.store = &store{t: t, rng: r.chance(6), objects: map[string][]byte{}}
	}
	if err := r.play(); err != nil {
		t.violation("%v", err)
	} else if r.store != nil {
		if err := r.restore(); err != nil {
			t.violation("restore into %d nodes: %v", len(r.c.founders), err)
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return &Result{Counts: r.facts.counts, Hash: t.hash.Sum64(), Violations: t.violations, Trace: t.lines}
}

// restores says that a run ends with a restore, and not with nodes that are lost.
func restores(seed uint64) bool { return seed%2 == 1 }

func (r *run) chance(who int) *rand.Rand { return rand.New(rand.NewPCG(r.cfg.Seed, uint64(who))) }

// patience is how long something may take once nothing fails any more.
func (r *run) patience() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (r *run) play() error {
	rng := r.chance(0)
	c, err := newCluster(r.cfg.Seed, 3+rng.IntN(2), r.t)
	if err != nil {
		return err
	}
	r.c = c
	defer c.close()
	first := c.founders
	if len(first) > 3 && rng.IntN(2) == 0 {
		first = first[:3] // the last one comes later: until then the cluster keeps its first level
	}
	if err := c.serve(r.patience(), first); err != nil {
		return fmt.Errorf("first start: %w", err)
	}
	cl, err := r.client(r.machine())
	if err != nil {
		return err
	}
	defer cl.Close()
	r.admin = kadm.NewClient(cl)
	if err := r.topics(); err != nil {
		return err
	}
	r.storm()
	c.net.heal()
	if err := c.serve(r.patience(), c.nodes); err != nil {
		return fmt.Errorf("after the last fault: %w", err)
	}
	switch err := r.verify(); {
	case err != nil:
		return err
	case r.store == nil:
		return r.loseNodes()
	case r.copied == nil: // none got through the faults
		ctx := r.patience()
		return eventually(ctx, func() error { return r.backUp(ctx) })
	}
	return nil
}

func (r *run) topics() error {
	for topic, asked := range map[string]struct {
		partitions int32
		sites      string
	}{"a": {3, "1"}, "b": {2, "2"}} {
		_, err := r.admin.CreateTopic(r.patience(), asked.partitions, 3, map[string]*string{"min.insync.sites": &asked.sites}, topic)
		if errors.Is(err, kerr.PolicyViolation) { // the cluster has its first level
			_, err = r.admin.CreateTopic(r.patience(), asked.partitions, 3, nil, topic)
		}
		if err != nil {
			return fmt.Errorf("create topic %s: %w", topic, err)
		}
	}
	for p := range int32(5) {
		r.parts = append(r.parts, part{string("aaabb"[p]), p % 3})
	}
	return nil
}

// storm has clients work while things fail. Producers end last: each gets an answer for all that
// it sent, once the cluster is whole again.
func (r *run) storm() {
	ctx, cancel := context.WithTimeout(context.Background(), r.cfg.Length)
	defer cancel()
	var clients, faults sync.WaitGroup
	for id := range 2 {
		clients.Go(func() { r.produce(ctx, id) })
	}
	for i, g := range groups {
		for k := range 2 {
			clients.Go(func() { r.members(ctx, g, 10*i+k) })
		}
	}
	clients.Go(func() { r.comeAndGo(ctx, r.c.nodes[len(r.c.nodes)-1]) })
	last := r.c.founders[len(r.c.founders)-1]
	r.later(ctx, time.Duration(r.chance(3).Int64N(int64(r.cfg.Length))), last.start)
	faults.Go(func() { r.fail(ctx) })
	faults.Go(func() { r.operate(ctx) })
	for _, g := range groups {
		clients.Go(func() { r.watch(ctx, g) }) // a request of franz-go may outlast ctx until the network is whole
	}
	if r.store != nil {
		clients.Go(func() { r.backUps(ctx) })
	}
	faults.Wait()
	r.mend()
	clients.Wait()
}
