package cell

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"dyno/loadgen"
)

// LoadTopic is the topic that the load generator writes to by default.
const LoadTopic = "bench"

// LoadSpec describes the workload that the load generator sends to one cluster. The generator runs in its own child
// process, so that it shares neither CPU accounting nor a heap with the rest of the benchmark.
type LoadSpec struct {
	Brokers    []string `json:"brokers"`
	Topic      string   `json:"topic"`     // default: LoadTopic
	Existing   bool     `json:"existing"`  // do not create the topic
	Producers  int      `json:"producers"` // number of producers; ignored with ClosedLoop; 0 selects loadgen's default
	Partitions int      `json:"partitions"`
	RF         int      `json:"rf"`
	Acks       string   `json:"acks"`
	SizeBytes  int      `json:"size_bytes"`
	// Rate is the scheduled rate in records/s. ClosedLoop is an alternative to Rate: it is the number of clients, each
	// with one record in flight. If both fields are 0, the generator sends as fast as the cluster accepts records.
	Rate       float64 `json:"rate"`
	ClosedLoop int     `json:"closed_loop"`
	Records    int64   `json:"records"` // if set, the measurement ends after this many records
	// Spread is the number of bytes that a producer sends to one partition before it moves to another partition. A
	// value of 0 selects loadgen's default.
	Spread int `json:"spread"`
	// FitSpread lowers the default spread at a low rate, so that every partition gets records.
	FitSpread bool          `json:"fit_spread,omitempty"`
	Warmup    time.Duration `json:"warmup_ns"`
	Window    time.Duration `json:"window_ns"`
	Seed      uint64        `json:"seed"`
	// Capacity is the load generator's previously measured maximum rate. If it is 0, the rate is measured first.
	Capacity float64       `json:"capacity"`
	Probe    time.Duration `json:"probe_ns"` // how long to measure Capacity; 0 selects loadgen's default
	// Connect is the timeout for all partitions to get a leader. 0 selects loadgen's default.
	Connect time.Duration `json:"connect_ns"`
	Out     string        `json:"out"` // existing directory for result files; if empty, none are written

	Live        bool `json:"live,omitempty"`         // consume and verify the records while producing
	UntilSteady bool `json:"until_steady,omitempty"` // end the measurement early once it reaches a steady state

	Unverified bool `json:"unverified,omitempty"` // do not read the records back
	Buffered   int  `json:"buffered,omitempty"`   // maximum unacknowledged records per producer; 0 selects the default
	// CommitEvery, if set, makes the producers transactional, and is the interval between their commits.
	CommitEvery time.Duration `json:"commit_every_ns,omitempty"`
	// Readers, if set, is the number of consumers that read the existing topic. Nothing is written then.
	Readers   int    `json:"readers,omitempty"`
	Isolation string `json:"isolation,omitempty"` // isolation level of the consumers

	Shape *LoadShape `json:"shape,omitempty"` // if set, it replaces SizeBytes

	TLS  loadgen.TLSConfig  `json:"tls"`
	SASL loadgen.SASLConfig `json:"sasl"` // names a credentials file and contains no secret itself
}

// LoadShape holds the settings of a workload file that LoadSpec has no fields for. The fields have the same meaning as
// in loadgen.Config.
type LoadShape struct {
	Workload       loadgen.Workload  `json:"workload"`
	Profile        loadgen.Profile   `json:"profile"`
	Compression    string            `json:"compression"`
	Linger         time.Duration     `json:"linger_ns"`
	BatchBytes     int               `json:"batch_bytes"`
	ClientID       string            `json:"client_id"`
	Topics         int               `json:"topics"`
	TopicConfigs   map[string]string `json:"topic_configs"`
	Consumers      int               `json:"consumers"`
	Groups         int               `json:"groups"`
	RebalanceEvery time.Duration     `json:"rebalance_every_ns"`

	Client   loadgen.ClientSettings `json:"client,omitzero"`
	Inflight int                    `json:"inflight,omitempty"`

	AbortShare float64 `json:"abort_share,omitempty"` // needs LoadSpec.CommitEvery
	Tombstones float64 `json:"tombstones,omitempty"`
}

// ShapeOf returns the shape of a load. The shape shares the samples and the topic configs with c.
func ShapeOf(c *loadgen.Config) *LoadShape {
	return &LoadShape{c.Workload, c.Profile, c.Compression, c.Linger, c.BatchBytes, c.ClientID, c.Topics,
		c.TopicConfigs, c.Consumers, c.Groups, c.RebalanceEvery, c.Client, c.Inflight, c.AbortShare, c.Tombstones}
}

// LoadResult is what the load generator process reports after it has received all responses and verified the records.
type LoadResult struct {
	Report    loadgen.Report `json:"report"`
	Detail    loadgen.Detail `json:"detail"`
	Violation string         `json:"violation"`
	Response  string         `json:"response,omitempty"` // encoded HdrHistogram of the response times, if measured
}

// Config returns the load generator's configuration for the spec.
func (s *LoadSpec) Config() (loadgen.Config, error) {
	acks, err := loadgen.ParseAcks(s.Acks)
	c := loadgen.Config{
		Brokers: s.Brokers, Topic: cmp.Or(s.Topic, LoadTopic), Create: !s.Existing, Partitions: s.Partitions, RF: s.RF,
		Acks: acks, Rate: s.Rate, ClosedLoop: s.ClosedLoop, Duration: s.Window, Records: s.Records, Warmup: s.Warmup,
		Producers: s.Producers, Spread: s.spread(), TLS: s.TLS, SASL: s.SASL,
		Seed: s.Seed, Workload: loadgen.Workload{Size: loadgen.Size{Fixed: s.SizeBytes}},
		Capacity: s.Capacity, ProbeDuration: s.Probe, ConnectTimeout: s.Connect, Verify: !s.Unverified,
		VerifyLive: s.Live, UntilSteady: s.UntilSteady, Pending: s.Buffered,
		Transactions: s.CommitEvery > 0, CommitEvery: s.CommitEvery, Isolation: s.Isolation,
	}
	if h := s.Shape; h != nil {
		c.Workload = h.Workload
		c.Profile = h.Profile
		c.Compression = h.Compression
		c.Linger = h.Linger
		c.BatchBytes = h.BatchBytes
		c.ClientID = h.ClientID
		c.Topics = h.Topics
		c.TopicConfigs = h.TopicConfigs
		c.Consumers = h.Consumers
		c.Groups = h.Groups
		c.RebalanceEvery = h.RebalanceEvery
		c.Client = h.Client
		c.Inflight = h.Inflight
		c.AbortShare = h.AbortShare
		c.Tombstones = h.Tombstones
	}
	if s.Readers > 0 {
		c.Create = false
		c.Consumers = s.Readers
		c.Transactions = false
		c.CommitEvery = 0
		c.AbortShare = 0
	}
	return c, err
}

// LoadProgress is a progress report of the load generator process.
type LoadProgress struct {
	loadgen.Progress
	ClientCPU float64 `json:"cpu_s"` // CPU time that the process has used, in seconds
}

// Load returns a Work function that runs the load generator for a LoadSpec. The optional attach callback adapts the
// generator's configuration to a system that does not use the Kafka protocol.
func Load(attach func(*loadgen.Config) error) Work {
	return func(ctx context.Context, raw json.RawMessage, s *Session) (any, error) {
		var spec LoadSpec
		if err := json.Unmarshal(raw, &spec); err != nil {
			return nil, fmt.Errorf("load: %w", err)
		}
		cfg, err := spec.Config()
		if err == nil && attach != nil {
			err = attach(&cfg)
		}
		if err != nil {
			return nil, err
		}
		// If the parent is gone, ctx ends the run.
		cfg.Progress = func(p loadgen.Progress) { _ = s.Report(LoadProgress{p, cpuSeconds()}) }
		if err := s.Await(ctx); err != nil {
			return nil, err
		}
		res, err := spec.run(ctx, cfg, s.Stopped())
		if err != nil {
			return nil, fmt.Errorf("load: %w", err)
		}
		if spec.Out != "" {
			if err := res.WriteDir(spec.Out); err != nil {
				return nil, fmt.Errorf("load: %w", err)
			}
		}
		var response []byte
		if h := res.Histogram("response"); h != nil {
			if response, err = h.EncodeV2(); err != nil {
				return nil, fmt.Errorf("load: %w", err)
			}
		}
		return LoadResult{Report: res.Report, Detail: res.Detail, Violation: res.Violation(),
			Response: string(response)}, nil
	}
}

// run applies the load until it is complete or the channel stopped is closed. A stopped load has a valid result.
func (s *LoadSpec) run(ctx context.Context, cfg loadgen.Config, stopped <-chan struct{}) (*loadgen.Result, error) {
	running, stop := context.WithCancel(ctx)
	var stopper sync.WaitGroup
	defer stopper.Wait()
	defer stop()
	stopper.Go(func() {
		select {
		case <-stopped:
			stop()
		case <-running.Done():
		}
	})
	run := loadgen.Run
	if s.Readers > 0 {
		run = loadgen.Read
	}
	res, err := run(running, cfg)
	hasVerification := res != nil && res.Detail.Verification != nil
	onlyIncomplete := errors.Is(err, loadgen.ErrIncomplete) && !errors.Is(err, loadgen.ErrUnreachable)
	switch {
	case onlyIncomplete && hasVerification && ctx.Err() == nil:
		err = nil // only the consumers fell behind, which the result shows
	case errors.Is(err, loadgen.ErrUnreachable), errors.Is(err, loadgen.ErrNothingAcked),
		errors.Is(err, loadgen.ErrIncomplete):
		err = fmt.Errorf("%w: %w", ErrSilent, err)
	case errors.Is(err, loadgen.ErrInterrupted) && ctx.Err() == nil && res != nil:
		err = nil
	}
	return res, err
}

func (s *LoadSpec) spread() int {
	if s.Spread == 0 && !s.FitSpread {
		return loadgen.StickyBytes
	}
	return s.Spread
}
