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

// Config configures one simulation run. A zero field selects the default.
type Config struct {
	Seed uint64
	// Length is the simulated time during which clients run and faults are injected. The default is 30 s.
	Length time.Duration
	// Plain, if true, leaves out the clients that use transactions and compacted topics.
	Plain bool
	// Messages, if true, adds the network traffic and the clients' debug logs to the trace.
	Messages bool
	// OnViolation, if set, is called with each violation as soon as it is found.
	OnViolation func(string) `json:"-"`
}

// Result is the outcome of a run.
type Result struct {
	Counts
	Hash       uint64 // hash of all events, log lines and network traffic
	Violations []string
	Trace      []string // the most recent lines of the trace
}

// String returns the hash and the counts on one line.
func (r *Result) String() string { return fmt.Sprintf("%016x %+v", r.Hash, r.Counts) }

// run is the state of one simulation. Each of its goroutines has its own random number generator.
type run struct {
	cfg        Config
	t          *trace
	c          *cluster
	facts      *facts
	parts      []part
	machines   atomic.Int64
	admin      *kadm.Client
	level      atomic.Int64     // the feature level returned by the last successful upgrade
	history    *history         // nil until the transactional and compacted topics exist
	store      *store           // nil if the run does not end with a restore
	lastBackup *completedBackup // the last successful backup
}

// Simulate runs the simulation for one seed. It must be called in a testing/synctest bubble.
func Simulate(cfg Config) *Result {
	if cfg.Length == 0 {
		cfg.Length = 30 * time.Second
	}
	seedRuntime(cfg.Seed + 1)
	t := newTrace()
	t.messages, t.onViolation = cfg.Messages, cfg.OnViolation
	r := &run{cfg: cfg, t: t, facts: newFacts(t)}
	if restores(cfg.Seed) {
		r.store = &store{t: t, rng: r.newRand(6), objects: map[string][]byte{}}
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

// restores reports whether the run for this seed ends by restoring a backup. Other runs end by losing nodes for good.
func restores(seed uint64) bool { return seed%2 == 1 }

func (r *run) newRand(who int) *rand.Rand { return rand.New(rand.NewPCG(r.cfg.Seed, uint64(who))) }

// timeout returns a context whose deadline is long enough for any operation on a cluster without faults.
func (r *run) timeout() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	context.AfterFunc(ctx, cancel)
	return ctx
}

func (r *run) play() error {
	rng := r.newRand(0)
	c, err := newCluster(r.cfg.Seed, 3+rng.IntN(2), r.t)
	if err != nil {
		return err
	}
	r.c = c
	defer c.close()
	if !r.cfg.Plain {
		c.configs, c.limits.RetentionEvery = cleanerConfigs(r.newRand(10)), time.Second
	}
	first := c.founders
	if len(first) > 3 && rng.IntN(2) == 0 {
		first = first[:3] // the fourth node starts later; until then the feature level cannot be raised
	}
	if err := c.serve(r.timeout(), first); err != nil {
		return fmt.Errorf("first start of the cluster failed: %w", err)
	}
	cl, err := r.newClient(r.newHost())
	if err != nil {
		return err
	}
	defer cl.Close()
	r.admin = kadm.NewClient(cl)
	if err := r.createTopics(); err != nil {
		return err
	}
	r.runWorkload()
	c.net.heal()
	if err := c.serve(r.timeout(), c.nodes); err != nil {
		return fmt.Errorf("after the last fault: %w", err)
	}
	switch err := r.verify(); {
	case err != nil:
		return err
	case r.store == nil:
		return r.loseNodes()
	case r.lastBackup == nil: // no backup succeeded during the faults
		ctx := r.timeout()
		return eventually(ctx, func() error { return r.backUp(ctx) })
	}
	return nil
}

func (r *run) createTopics() error {
	for topic, asked := range map[string]struct {
		partitions int32
		sites      string
	}{"a": {3, "1"}, "b": {2, "2"}} {
		_, err := r.admin.CreateTopic(r.timeout(), asked.partitions, 3,
			map[string]*string{"min.insync.sites": &asked.sites}, topic)
		if errors.Is(err, kerr.PolicyViolation) { // the cluster's feature level is too low for min.insync.sites
			_, err = r.admin.CreateTopic(r.timeout(), asked.partitions, 3, nil, topic)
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

// runWorkload runs the clients while faults are injected. It clears the faults before it waits for the clients, so that
// every record that a producer has sent can be acknowledged.
func (r *run) runWorkload() {
	ctx, cancel := context.WithTimeout(context.Background(), r.cfg.Length)
	defer cancel()
	var clients, faults sync.WaitGroup
	for id := range 2 {
		clients.Go(func() { r.produce(ctx, id) })
	}
	for i, g := range groups {
		for k := range 2 {
			clients.Go(func() { r.churnMembers(ctx, g, 10*i+k) })
		}
	}
	clients.Go(func() { r.churnNode(ctx, r.c.nodes[len(r.c.nodes)-1]) })
	last := r.c.founders[len(r.c.founders)-1]
	r.later(ctx, time.Duration(r.newRand(3).Int64N(int64(r.cfg.Length))), last.start)
	faults.Go(func() { r.injectFaults(ctx) })
	faults.Go(func() { r.injectDamage(ctx) })
	faults.Go(func() { r.operate(ctx) })
	for _, g := range groups {
		// A franz-go request may ignore ctx and block until the network heals. Run r.watch in the clients' wait group,
		// which is awaited only after the faults are cleared.
		clients.Go(func() { r.watch(ctx, g) })
	}
	if r.store != nil {
		clients.Go(func() { r.takeBackups(ctx) })
	}
	if !r.cfg.Plain {
		clients.Go(func() { r.runHistory(ctx) })
		faults.Go(func() { r.fillDisks(ctx) })
	}
	faults.Wait()
	r.clearFaults()
	clients.Wait()
}
