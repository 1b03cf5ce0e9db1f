package benchmark

import (
	"context"
	"fmt"
	"io"
	"os"

	"github.com/cespare/xxhash/v2"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// FileHash returns a short hash of a file's contents. The hash tells builds apart, and is not cryptographic.
func FileHash(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := xxhash.New()
	_, err = io.Copy(h, f)
	return fmt.Sprintf("%016x", h.Sum64()), err
}

// Measures describes the workload and the measured values of each run in a comparison.
type Measures interface {
	Name() string
	Described() map[string]any
	Metrics() []gate.Metric       // metrics that decide the verdict of the comparison
	Columns() []conclusion.Column // table columns: the deciding metrics, then informational values
	Units() []record.Unit         // units of all measured values
}

// Benchmark performs the runs of a comparison of two commits of dyno.
type Benchmark interface {
	Measures
	// Check returns an ErrUsage error if the binary does not support the benchmark.
	Check(ctx context.Context, p *Program, dir string) error
	// Probe measures the base commit and returns the workload parameters, such as the rate, that all runs will use.
	Probe(ctx context.Context, p *Program, dir string, seed uint64) (map[string]float64, error)
	// Concurrent returns how many benchmark runs execute at the same time.
	Concurrent() int
	// Run performs the runs and returns an outcome for each. The programOf callback returns the hash of the executable
	// that a process is actually running.
	Run(ctx context.Context, runs []Run, programOf func(pid int) (string, error)) ([]paired.Outcome, error)
	// Phase describes the workload that is used to profile the given metric.
	Phase(metric string) string
}

// Run describes one run of a benchmark. Dir is an empty directory for the run's data.
type Run struct {
	Program *Program
	Dir     string
	Turn    paired.Turn
	Profile *Profiling // nil if the run is not profiled
}

// RunsPerBlock is the number of runs in a block, the group of runs that yields one comparison of the two commits.
const RunsPerBlock = 4

// Program is an executable built from one of the two compared commits, base or head.
type Program struct {
	Side paired.Side
	Tree *build.Tree
	Path string
	Hash string
}

func (p *Program) Link(ctx context.Context, tree *build.Tree, layout uint32) (err error) {
	if err := os.RemoveAll(p.Path); err != nil { // Executables are identified by inode, so force a new inode.
		return err
	}
	if err := tree.Link(ctx, layout, p.Path); err != nil {
		return err
	}
	p.Hash, err = FileHash(p.Path)
	return err
}

// RunName returns the name of a run for progress output.
func RunName(t paired.Turn) string {
	side := string(t.Side)
	if t.Null {
		side = "base against base"
	}
	return fmt.Sprintf("%s, run %d (%s)", t.Slot, t.Place, side)
}
