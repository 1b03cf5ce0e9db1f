package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"time"

	"dyno/engine"
	"dyno/engine/internal/memory"
	"dyno/engine/metadata"
	"dyno/internal/aging"
	"dyno/internal/simdisk"
	"dyno/internal/sleep"
)

// AgeConfig describes a run of Age.
type AgeConfig struct {
	Seed  uint64
	Kind  aging.Kind
	Nodes int // 1 or 3
	// Restarts, if true, restarts a node in most epochs. In a cluster, node 1 keeps running, because a restart would
	// hide what it has leaked.
	Restarts bool
	FastDisk bool // if true, the kind aging.Saturating gets a disk without limits
	Epochs   int  // the number of samples; at least 3
}

// ageRuns lists the runs that consecutive seeds take in turn. The work of Steady and Growing varies by a fifth
// between epochs, so with fewer than 12 epochs the late samples can all exceed the early samples by chance.
var ageRuns = []AgeConfig{
	{Kind: aging.Steady, Nodes: 1, Epochs: 12},
	{Kind: aging.Visiting, Nodes: 3, Epochs: 8, Restarts: true},
	{Kind: aging.Growing, Nodes: 1, Epochs: 12},
	{Kind: aging.Tiny, Nodes: 1, Epochs: 10},
	{Kind: aging.Saturating, Nodes: 1, Epochs: 14}, // the reads of a restart level off only after five epochs
	{Kind: aging.Compacting, Nodes: 1, Epochs: 10},
	{Kind: aging.Visiting, Nodes: 1, Epochs: 10},
	{Kind: aging.Steady, Nodes: 3, Epochs: 12, Restarts: true},
	{Kind: aging.Steady, Nodes: 1, Epochs: 12, Restarts: true},
	{Kind: aging.Growing, Nodes: 3, Epochs: 12, Restarts: true},
}

// AgeConfigOf returns the run of a seed. The seed's last digit selects the kind of the workload and the cluster.
func AgeConfigOf(seed uint64) AgeConfig {
	cfg := ageRuns[seed%uint64(len(ageRuns))]
	cfg.Seed = seed
	return cfg
}

// ageScale holds the sizes of a node, and the length of an epoch, for a kind of workload.
type ageScale struct {
	segmentBytes, budgetBytes int64
	busyTime                  time.Duration // how long the rounds of an epoch take if none is late
	disk                      *simdisk.Limits
}

func scaleOf(kind aging.Kind) ageScale {
	// An epoch lasts a minute, as do the slowest periodic tasks of the coordinators.
	const busyTime = time.Minute - pauseTime
	switch kind {
	case aging.Tiny: // the WAL's budget would hold all batches, so only the memory limit can bound their index
		return ageScale{segmentBytes: 8 << 20, budgetBytes: 1 << 30, busyTime: busyTime}
	case aging.Saturating: // the producers use 70 % of the disk
		return ageScale{segmentBytes: 1 << 20, budgetBytes: 4 << 20, busyTime: 20 * time.Second, disk: &simdisk.Limits{
			BytesPerSecond: aging.SaturatingBytesPerSecond / 0.7, OpsPerSecond: 3000, OpTime: syncTime,
			CacheBytes: 2 << 20}}
	case aging.Visiting:
		return ageScale{segmentBytes: 256 << 10, budgetBytes: 512 << 10, busyTime: busyTime}
	case aging.Compacting:
		return ageScale{segmentBytes: 1 << 20, budgetBytes: 4 << 20, busyTime: busyTime}
	}
	// These are the smallest segments that a node accepts. A round of aging.Steady fills about one of them.
	return ageScale{segmentBytes: 64 << 10, budgetBytes: 512 << 10, busyTime: busyTime}
}

const (
	// pauseTime passes without requests before each sample, so that few buffers of background work are in use.
	pauseTime = 12 * time.Second
	// peakRounds is the number of rounds between two counts of the files.
	peakRounds = 8
	// collectRounds is the number of rounds between two garbage collections.
	collectRounds = 64
)

// ageRun is the state of one run of Age.
type ageRun struct {
	cfg     AgeConfig
	scale   ageScale
	t       *trace
	c       *cluster
	plan    aging.Plan
	load    *aging.Load
	rng     *rand.Rand
	census  census
	samples []sample // one for each epoch
	current sample   // of the epoch that is running
	rests   []sample // the idle work after a quarter of the epochs, and after the last epoch
	// fullest is the moment at which a disk was closest to its bound, or furthest beyond it.
	fullest diskUse
	bounds  []pastBound // of the last freeingTime, oldest first
}

// Age runs a generated workload, and checks that the nodes' resources follow the live data and not the history; see
// age_bounds.go. It must be called in a testing/synctest bubble, and needs the patched runtime with automatic garbage
// collection turned off.
func Age(cfg AgeConfig) *Result {
	seedRuntime(cfg.Seed + 1)
	runtime.MemProfileRate = 1
	r := &ageRun{cfg: cfg, scale: scaleOf(cfg.Kind), t: newTrace(), rng: rand.New(rand.NewPCG(cfg.Seed, 30))}
	if cfg.FastDisk {
		r.scale.disk = nil
	}
	r.plan = aging.Generate(cfg.Kind, cfg.Seed, cfg.Nodes)
	switch err := r.play(context.Background()); {
	case errors.Is(err, aging.ErrLost):
		r.t.fail(r.t.check(durable, err))
	case err != nil:
		r.t.fail(err)
	default:
		r.checkBounds()
	}
	r.t.mu.Lock()
	defer r.t.mu.Unlock()
	return &Result{Checks: r.t.checks, Hash: r.t.hash.Sum32(), Violations: r.t.violations, Trace: r.t.lines,
		Series: r.series()}
}

// newCluster returns a cluster of stopped nodes with the sizes of the run.
func (r *ageRun) newCluster() (*cluster, error) {
	c, err := newCluster(r.cfg.Seed, r.cfg.Nodes, r.t)
	if err != nil {
		return nil, err
	}
	c.meters = make(diskMeters, r.cfg.Nodes)
	c.diskLimits = r.scale.disk
	c.configs = aging.BrokerConfigs()
	c.limits = engine.Limits{MemoryBytes: memory.LimitMin, RetentionEvery: 500 * time.Millisecond}
	c.configure = func(cfg *engine.Config) {
		cfg.WAL.SegmentBytes, cfg.WAL.BudgetBytes = r.scale.segmentBytes, r.scale.budgetBytes
		if r.cfg.Kind == aging.Saturating { // a cached entry would keep alive a request that exceeds the whole cache
			cfg.WAL.TailBytes = 1
		}
		// The scrub's work follows the stored data, so it levels off only in the kinds that keep no records.
		cfg.Scrub.Every = time.Minute
		cfg.Scrub.Off = r.cfg.Kind != aging.Steady && r.cfg.Kind != aging.Visiting
	}
	return c, nil
}

func (r *ageRun) play(ctx context.Context) (err error) {
	if r.c, err = r.newCluster(); err != nil {
		return err
	}
	defer r.c.close()
	if err := startAll(ctx, r.c, r.c.founders); err != nil {
		return err
	}
	err = eventually(ctx, func() error { _, err := r.c.nodes[0].running().Upgrade(ctx); return err })
	if err != nil {
		return fmt.Errorf("raise the cluster level: %w", err)
	}
	brokers := aging.Cluster{Dial: r.c.net.Host(firstClient).Dial}
	for _, n := range r.c.founders {
		brokers.Addrs = append(brokers.Addrs, addr(n.id, 9092))
	}
	r.load, err = aging.Start(ctx, r.plan, brokers)
	defer r.load.Close()
	if err == nil && r.plan.Visitors != (aging.Visitors{}) { // otherwise this bounded history would grow during the run
		err = r.load.ChangeMetadata(ctx, metadata.RememberedMax)
	}
	for epoch := 0; epoch < r.cfg.Epochs && err == nil; epoch++ {
		err = r.runEpoch(ctx)
	}
	if err != nil {
		return err
	}
	r.checkOwners(ctx)
	if err := startAll(ctx, r.c, r.c.founders); err != nil {
		return err
	}
	return r.load.Verify(ctx)
}

func startAll(ctx context.Context, c *cluster, nodes []*node) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute)
	defer cancel()
	return c.serve(ctx, nodes)
}

// runEpoch runs the rounds of an epoch and takes its sample. Replicas begin to move and a node may restart in the first
// quarter of the rounds, and work is counted in the other rounds.
func (r *ageRun) runEpoch(ctx context.Context) error {
	if err := r.load.Move(ctx); err != nil {
		return err
	}
	rounds := int(r.scale.busyTime / r.plan.Round)
	restarted := make(chan error, 1)
	go func() { restarted <- r.restartOne(ctx) }()
	if err := errors.Join(r.runRounds(ctx, rounds/4), <-restarted); err != nil {
		return err
	}
	began, records := r.countWork(), r.load.Counts().Records
	if err := r.runRounds(ctx, rounds-rounds/4); err != nil {
		return err
	}
	s := r.current
	r.current = sample{}
	s.busy = r.countWork().since(began).perThousand(r.load.Counts().Records - records)
	if r.scale.disk == nil { // on a limited disk, a pause would let the nodes catch up
		sleep.For(ctx, pauseTime)
	}
	if err := r.scrape(ctx); err != nil {
		return err
	}
	r.measureState(&s)
	err := r.measureQuietRestarts(ctx, &s)
	r.samples = append(r.samples, s)
	if len(r.samples) == (r.cfg.Epochs+2)/4 || len(r.samples) == r.cfg.Epochs {
		r.rests = append(r.rests, sample{stored: s.stored, idle: r.measureIdleWork(ctx)})
	}
	return err
}

func (r *ageRun) runRounds(ctx context.Context, rounds int) error {
	for range rounds {
		if err := r.load.Round(ctx); err != nil {
			return err
		}
		r.watchDisks()
		if r.load.Counts().Rounds%peakRounds == 0 {
			r.notePeaks()
		}
		if r.load.Counts().Rounds%collectRounds == 0 {
			r.census.collect(nil)
		}
	}
	return nil
}

// restartOne stops a node or cuts its power, and starts it again, if the run has restarts.
func (r *ageRun) restartOne(ctx context.Context) error {
	if !r.cfg.Restarts || r.rng.IntN(4) == 0 {
		return nil
	}
	candidates := r.c.founders[min(1, len(r.c.founders)-1):]
	n := candidates[r.rng.IntN(len(candidates))]
	sleep.For(ctx, time.Duration(r.rng.Int64N(int64(2*time.Second))))
	if r.rng.IntN(2) == 0 {
		r.t.note("cut the power of node %d", n.id)
		n.cutPower()
	} else if err := n.stop(); err != nil {
		return fmt.Errorf("stop node %d: %w", n.id, err)
	}
	sleep.For(ctx, time.Duration(r.rng.Int64N(int64(2*time.Second))))
	return startAll(ctx, r.c, r.c.founders)
}
