package simulation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"dyno/internal/simdisk"
	"dyno/internal/sleep"
)

// Config configures one simulation run. A zero field selects the default.
type Config struct {
	Seed uint64
	// Length is the simulated time during which clients run and faults are injected. The default is 30 s.
	Length time.Duration
	// OnlyProgress, if true, skips all stages but the one with lasting faults.
	OnlyProgress bool
	// Messages, if true, adds the network traffic and the clients' debug logs to the trace.
	Messages bool
	// OnViolation, if set, is called with each violation as soon as it is found.
	OnViolation func(string) `json:"-"`
}

// Result is the outcome of a run.
type Result struct {
	Counts
	Checks     map[property]int // how often each property was checked
	Hash       uint32           // hash of all events, log lines and network traffic
	Violations []string
	Trace      []string // the most recent lines of the trace
	Series     []string // of the figures that Age has measured
}

// String returns the hash and the counts on one line.
func (r *Result) String() string { return fmt.Sprintf("%08x %+v", r.Hash, r.Counts) }

// run is the state of one simulation. Each of its goroutines has its own random number generator.
type run struct {
	probePadding int // bytes that each record of a probing client has beyond the usual size

	cfg        Config
	limit      time.Duration // the time limit of an operation, if it is not the default
	t          *trace
	c          *cluster
	facts      *facts
	parts      []part
	machines   atomic.Int64
	admin      *kadm.Client
	level      atomic.Int64     // the cluster level returned by the last successful upgrade
	history    *history         // nil until the transactional and compacted topics exist
	store      *store           // holds the backups
	lastBackup *completedBackup // the last successful backup
}

// Simulate runs the simulation for one seed. It must be called in a testing/synctest bubble.
func Simulate(cfg Config) *Result {
	if cfg.OnlyProgress {
		return simulate(cfg, (*run).playProgress, leadersSteady, leadersReturn)
	}
	return simulate(cfg, func(r *run) error {
		if err := r.play(); err != nil {
			return err
		}
		return r.playProgress()
	}, propertiesOf(cfg.Seed)...)
}

func (r *run) playProgress() error {
	if err := r.checkProgress(lastingOf(r.cfg.Seed, r.newRand(20))); err != nil {
		return err
	}
	return r.checkMistake(mistakes[r.cfg.Seed%uint64(len(mistakes))])
}

// simulate calls play with a new run, which must check each of the required properties.
func simulate(cfg Config, play func(*run) error, required ...property) *Result {
	cfg.Length = cmp.Or(cfg.Length, 30*time.Second)
	seedRuntime(cfg.Seed + 1)
	t := newTrace()
	t.messages, t.onViolation = cfg.Messages, cfg.OnViolation
	if seeded {
		defer startCollector(t)()
	}
	r := &run{cfg: cfg, t: t, facts: newFacts(t)}
	r.store = &store{t: t, rng: r.newRand(6), objects: map[string][]byte{}}
	t.fail(play(r))
	if len(t.violations) == 0 {
		t.requireChecked(required...)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return &Result{Counts: r.facts.counts, Checks: t.checks, Hash: t.hash.Sum32(), Violations: t.violations,
		Trace: t.lines}
}

// restores reports whether the run for this seed ends by restoring a backup. Other runs end by losing nodes for good.
func restores(seed uint64) bool { return seed%2 == 1 }

// diskLimitsOf gives one seed in five limited disks with a small page cache. Reads then take time too.
func diskLimitsOf(seed uint64) *simdisk.Limits {
	if seed%5 != 4 {
		return nil
	}
	return &simdisk.Limits{BytesPerSecond: 20e6, OpsPerSecond: 3000, OpTime: syncTime, CacheBytes: 256 << 10}
}

func (r *run) newRand(who int) *rand.Rand { return rand.New(rand.NewPCG(r.cfg.Seed, uint64(who))) }

// timeout returns a context whose deadline is long enough for any operation on a cluster without faults.
func (r *run) timeout() context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), cmp.Or(r.limit, 3*time.Minute))
	context.AfterFunc(ctx, cancel)
	return ctx
}

// play performs the run of a seed.
func (r *run) play() error {
	rng := r.newRand(0)
	nodes := 3 + rng.IntN(2)
	started := max(3, nodes-rng.IntN(2)) // a fourth node may start later; until then the cluster level cannot be raised
	err := r.withCluster(nodes, started, brokerConfigs(r.newRand(10)), func() error {
		r.runWorkload()
		r.c.net.Heal()
		if err := r.verify(); err != nil {
			return err
		}
		if err := r.runSecondStage(); err != nil {
			return fmt.Errorf("second stage: %w", err)
		}
		if restores(r.cfg.Seed) {
			return r.ensureBackup()
		}
		return r.t.check(recovered, r.loseNodes())
	})
	if err != nil || !restores(r.cfg.Seed) {
		return err
	}
	return r.t.check(restored, r.restore(r.cfg.Length/2))
}

// withCluster creates a cluster, starts the given number of its nodes, creates the plain topics, and calls f.
func (r *run) withCluster(nodes, started int, configs map[string]string, f func() error) (err error) {
	if r.c, err = newCluster(r.cfg.Seed, nodes, r.t); err != nil {
		return err
	}
	defer r.c.close()
	r.c.configs = configs
	r.c.limits.RetentionEvery = time.Second
	r.c.diskLimits = diskLimitsOf(r.cfg.Seed)
	if err := r.c.serve(r.timeout(), r.c.founders[:started]); err != nil {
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
	return f()
}

// runSecondStage raises the cluster level, runs the script and the mishaps, and checks the records again.
func (r *run) runSecondStage() error {
	ctx := r.timeout()
	for r.upgrade(ctx, 1); r.level.Load() == 0 && ctx.Err() == nil; r.upgrade(ctx, 1) {
		sleep.For(ctx, time.Second)
	}
	if r.history == nil {
		r.c.clocks.catchUp()
		if err := r.createHistory(ctx); err != nil {
			return err
		}
	}
	if err := errors.Join(r.verifyHolderKept(ctx), r.runScript(ctx)); err != nil {
		return err
	}
	r.t.fail(r.t.check(levelKept, eventually(ctx, func() error { return r.checkStoredLevel(r.c.nodes[0]) })))
	if err := r.runMishaps(); err != nil {
		return err
	}
	return r.verifyHistory(r.timeout())
}

func (r *run) createTopics() error {
	for topic, asked := range map[string]struct {
		partitions int32
		sites      string
	}{"a": {3, "1"}, "b": {2, "2"}} {
		_, err := r.admin.CreateTopic(r.timeout(), asked.partitions, 3,
			map[string]*string{"min.insync.sites": &asked.sites}, topic)
		if errors.Is(err, kerr.PolicyViolation) { // the cluster level is too low for min.insync.sites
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
	if restores(r.cfg.Seed) {
		clients.Go(func() { r.takeBackups(ctx) })
	}
	clients.Go(func() { r.watchEnds(ctx) })
	clients.Go(func() { r.runHistory(ctx) })
	faults.Go(func() { r.fillDisks(ctx) })
	faults.Wait()
	r.clearFaults()
	clients.Wait()
}
