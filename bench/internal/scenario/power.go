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

// A power cut that drops what was not synced: kill -9 cannot show that, for the page
// cache survives it. The nodes of a cluster run in one process, each on a disk in
// memory (vfs.Mem), beside the load.

// WorkPower is a load on such a cluster, whose power is cut once in the middle.
const WorkPower = "power"

const (
	powerDir     = "d/n"
	powerCluster = "power"
	powerAfter   = 1.0 // s of records acknowledged before the cut
)

// PowerSpec is one such load.
type PowerSpec struct {
	Load  lab.LoadSpec `json:"load"` // with a rate
	Nodes int          `json:"nodes"`
	Port  int          `json:"port"` // of the first node; Raft on +100, admin on +200
}

// Power runs the load in a child process and counts what the cut took away.
func Power(ctx context.Context, b *lab.CellEnv, spec lab.LoadSpec, nodes int) error {
	b.Lab.Progress.Say(b.Name, "power cut", "")
	port, err := process.FreePorts(nodes)
	if err != nil {
		return err
	}
	spec.Seed = b.Seed
	res, err := process.RunJob[lab.LoadResult](ctx, process.Job{Name: "the cluster in memory", Argv: b.Lab.Child, Work: WorkPower, Spec: PowerSpec{spec, nodes, port}})
	if err != nil {
		return err
	}
	(&Outage{Found: map[string]float64{}}).Judge(b.Rep, &res)
	return nil
}

// powerNodes is the cluster in memory. One goroutine owns it.
type powerNodes struct {
	Disks []*vfs.Mem
	Nodes []*engine.Node // nil while down
	Cfg   []engine.Config
}

func RunPower(ctx context.Context, raw json.RawMessage, s *cell.Session) (_ any, err error) {
	var spec PowerSpec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("power cut: %w", err)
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
		if closed := c.Close(); err == nil {
			err = closed
		}
	}()
	res, err := c.load(ctx, &spec)
	if err != nil {
		return nil, fmt.Errorf("power cut: %w", err)
	}
	return lab.LoadResult{Report: res.Report, Detail: res.Detail, Violation: res.Violation()}, nil
}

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
			return nil, fmt.Errorf("power cut: %w", err)
		}
		c.Disks = append(c.Disks, disk)
		c.Cfg = append(c.Cfg, engine.Config{DataDir: powerDir, Peers: peers, FS: disk, Log: slog.New(slog.DiscardHandler),
			KafkaAddr: at(i), RaftAddr: peers[i].Raft, AdminAddr: at(i + 2*process.RaftOffset),
			WAL: engine.WALConfig{SegmentBytes: 4 * conclusion.Mib, BudgetBytes: 1 << 30, TailBytes: 16 * conclusion.Mib}})
		spec.Load.Brokers = append(spec.Load.Brokers, at(i))
	}
	return c, nil
}

// Open starts all nodes: none serves before a majority has started.
func (c *powerNodes) Open() error {
	err := process.Parallel(len(c.Nodes), func(i int) (err error) { c.Nodes[i], err = engine.Open(c.Cfg[i]); return err })
	if err != nil {
		return errors.Join(fmt.Errorf("%w the cluster in memory: %w", process.ErrStart, err), c.Close())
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

// Cut takes the power of all nodes, one after the other within microseconds, and
// starts them again on what their disks kept. Every disk stops before any node is told.
func (c *powerNodes) Cut(seed uint64) error {
	for i, disk := range c.Disks {
		c.Disks[i] = disk.PowerCut(seed + uint64(i))
		c.Cfg[i].FS = c.Disks[i]
	}
	_ = c.Close() // fails: the disks are frozen
	return c.Open()
}

// load runs the generator, and cuts the power once it has had a second's worth of
// records acknowledged.
func (c *powerNodes) load(ctx context.Context, spec *PowerSpec) (*loadgen.Result, error) {
	cfg, err := spec.Load.Config()
	if err != nil {
		return nil, err
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	enough, want := make(chan struct{}), int64(spec.Load.Rate*powerAfter) // closed by the generator
	var acked atomic.Int64
	cfg.RetryEvery, cfg.ProbeDuration, cfg.BufferedBytesMax = lab.SteadyRetry, -1, lab.SteadyBuffer
	cfg.Acked = func(int32, time.Duration) {
		if acked.Add(1) == want {
			close(enough)
		}
	}
	var beside sync.WaitGroup
	var cutErr error
	beside.Go(func() {
		select {
		case <-enough:
			if cutErr = c.Cut(spec.Load.Seed); cutErr != nil {
				giveUp()
			}
		case <-ctx.Done():
			cutErr = errors.New("the load ended before the power was cut")
		}
	})
	res, err := loadgen.Run(ctx, cfg)
	giveUp()
	beside.Wait()
	return res, errors.Join(cutErr, err)
}
