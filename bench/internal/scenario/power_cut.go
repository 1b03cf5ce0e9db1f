package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/loadgen"
	"dyno/wal/vfs"
)

// This file simulates a power cut that drops unsynced writes. kill -9 cannot drop such writes, because the page cache
// outlives the process. All nodes run in the same process as the load, each on an in-memory disk (vfs.Mem).

// WorkPower names the child process job that produces to an in-memory cluster and simulates one power cut meanwhile.
const WorkPower = "power"

const (
	powerDir     = "d/n"
	powerCluster = "power"
	powerAfter   = 1.0 // seconds of load that must be acknowledged before the power cut
)

// PowerSpec holds the parameters of a WorkPower job.
type PowerSpec struct {
	Load  lab.LoadSpec `json:"load"` // the workload, which must have a fixed rate
	Nodes int          `json:"nodes"`
	Port  int          `json:"port"` // the first node's Kafka port; Raft uses +100 and admin +200
}

// Power runs a WorkPower job in a child process and records how many records the power cut lost.
func Power(ctx context.Context, b *lab.CellEnv, spec lab.LoadSpec, nodes int) error {
	b.Lab.Progress.Say(b.Name, "power cut", "")
	port, release, err := process.ReservePorts(nodes)
	if err != nil {
		return err
	}
	defer release()
	spec.Seed = b.Seed
	res, err := process.RunJob[lab.LoadResult](ctx, process.Job{Name: "the in-memory cluster", Argv: b.Lab.Child,
		Work: WorkPower, Spec: PowerSpec{spec, nodes, port}})
	if err != nil {
		return err
	}
	(&Outage{Found: map[string]float64{}}).Judge(b.Rep, &res)
	return nil
}

// powerNodes is an in-memory cluster. It is not safe for concurrent use.
type powerNodes struct {
	Disks []*vfs.Mem
	Nodes []*engine.Node // an entry is nil while its node is down
	Cfg   []engine.Config
}

// RunPower runs the WorkPower job in a child process.
func RunPower(ctx context.Context, raw json.RawMessage, s *cell.Session) (_ any, err error) {
	var spec PowerSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("decode the power cut request: %w", err)
	}
	c, err := NewPowerNodes(&spec)
	if err != nil {
		return nil, err
	}
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	if err := c.Open(); err != nil {
		return nil, err
	}
	defer func() {
		closeErr := c.Close()
		if err == nil {
			err = closeErr
		}
	}()
	res, err := c.load(ctx, &spec)
	if err != nil {
		return nil, fmt.Errorf("power cut test failed: %w", err)
	}
	return lab.LoadResult{Report: res.Report, Detail: res.Detail, Violation: res.Violation()}, nil
}

// NewPowerNodes formats an in-memory disk for each node and adds the nodes' addresses to spec.Load.Brokers. It does
// not start the nodes.
func NewPowerNodes(spec *PowerSpec) (*powerNodes, error) {
	at := func(offset int) string { return net.JoinHostPort("127.0.0.1", strconv.Itoa(spec.Port+offset)) }
	var peers []engine.Peer
	for i := range spec.Nodes {
		peers = append(peers, engine.Peer{Node: ids.NodeID(i + 1), Raft: at(i + process.RaftOffset)})
	}
	c := &powerNodes{Nodes: make([]*engine.Node, spec.Nodes)}
	for i := range spec.Nodes {
		disk := vfs.NewMem(spec.Load.Seed + uint64(i))
		if err := engine.Format(disk, powerDir, powerCluster, peers[i].Node); err != nil {
			return nil, fmt.Errorf("format the in-memory disk of node %d: %w", peers[i].Node, err)
		}
		c.Disks = append(c.Disks, disk)
		c.Cfg = append(c.Cfg,
			engine.Config{DataDir: powerDir, Peers: peers, FS: disk, Log: slog.New(slog.DiscardHandler),
				KafkaAddr: at(i), RaftAddr: peers[i].Raft, AdminAddr: at(i + 2*process.RaftOffset),
				WAL: engine.WALConfig{SegmentBytes: 4 * conclusion.Mib, BudgetBytes: 1 << 30,
					TailBytes: 16 * conclusion.Mib}})
		spec.Load.Brokers = append(spec.Load.Brokers, at(i))
	}
	return c, nil
}

// Open starts all nodes in parallel, because no node is ready before a majority has started.
func (c *powerNodes) Open() error {
	err := process.Parallel(len(c.Nodes), func(i int) (err error) {
		c.Nodes[i], err = engine.Open(c.Cfg[i])
		return err
	})
	if err != nil {
		return errors.Join(fmt.Errorf("%w the in-memory cluster: %w", process.ErrStart, err), c.Close())
	}
	return nil
}

func (c *powerNodes) Close() error {
	return process.Parallel(len(c.Nodes), func(i int) error {
		if c.Nodes[i] == nil {
			return nil
		}
		err := c.Nodes[i].Close()
		c.Nodes[i] = nil
		return err
	})
}

// Cut simulates a power loss on all disks, within microseconds of each other, and restarts the nodes on the data that
// survived. Every disk stops before any node is closed.
func (c *powerNodes) Cut(seed uint64) error {
	for i, disk := range c.Disks {
		c.Disks[i] = disk.PowerCut(seed + uint64(i))
		c.Cfg[i].FS = c.Disks[i]
	}
	_ = c.Close() // Close fails because the old disks reject all writes.
	return c.Open()
}

// load runs the load generator, and cuts the power after one second's worth of records has been acknowledged.
func (c *powerNodes) load(ctx context.Context, spec *PowerSpec) (*loadgen.Result, error) {
	cfg, err := spec.Load.Config()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	enough, want := make(chan struct{}), int64(spec.Load.Rate*powerAfter) // closed once enough records are acked
	var acked atomic.Int64
	cfg.RetryEvery = lab.SteadyRetry
	cfg.ProbeDuration = -1
	cfg.BufferedBytesMax = lab.SteadyBuffer
	cfg.Acked = func(int32, time.Duration) {
		if acked.Add(1) == want {
			close(enough)
		}
	}
	var wg sync.WaitGroup
	var cutErr error
	wg.Go(func() {
		select {
		case <-enough:
			if cutErr = c.Cut(spec.Load.Seed); cutErr != nil {
				cancel()
			}
		case <-ctx.Done():
			cutErr = errors.New("the load ended before the power was cut")
		}
	})
	res, err := loadgen.Run(ctx, cfg)
	cancel()
	wg.Wait()
	return res, errors.Join(cutErr, err)
}
