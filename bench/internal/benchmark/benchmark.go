package benchmark

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"

	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// FileHash is a short hash of a file's bytes.
func FileHash(path string) (string, error) {
	b, err := os.ReadFile(path)
	return fmt.Sprintf("%.8x", sha256.Sum256(b)), err
}

// Benchmark is what one run of a program does, and what it measures.
type Benchmark interface {
	Name() string
	Described() map[string]any
	Metrics() []gate.Metric       // that decide
	Columns() []conclusion.Column // of the table: what decides, then what is only printed
	Units() []record.Unit         // of all that a run measures
	// Check says whether a program can be asked at all. Error: ErrUsage.
	Check(ctx context.Context, p *Program, dir string) error
	// Probe finds out what load all runs offer, from the base program.
	Probe(ctx context.Context, p *Program, dir string, seed uint64) (map[string]float64, error)
	// Concurrent is how many runs of a block are alive at the same time: 1, or all.
	Concurrent() int
	// Run runs so many programs once and returns an outcome for each. which names the
	// program that a process really runs.
	Run(ctx context.Context, runs []Run, which func(pid int) (string, error)) ([]paired.Outcome, error)
	// Phase is what a run with profiles does for a metric, for people.
	Phase(metric string) string
}

// Run is one run that a benchmark is to make, in a directory that is empty.
type Run struct {
	Program *Program
	Dir     string
	Turn    paired.Turn
	Profile *Profiling // nil: none

	pastBudget bool // selects the phase of Macro that has brokers of its own
}

// RunsPerBlock is how many runs a block has.
const RunsPerBlock = 4

// Program is one side's program as it was linked last.
type Program struct {
	Side paired.Side
	Tree *build.Tree
	Path string
	Hash string
}

func (p *Program) Link(ctx context.Context, tree *build.Tree, layout uint32) (err error) {
	if err := os.RemoveAll(p.Path); err != nil { // another file, not other bytes in the old one
		return err
	}
	if err := tree.Link(ctx, layout, p.Path); err != nil {
		return err
	}
	p.Hash, err = FileHash(p.Path)
	return err
}

// RunName names a run for people.
func RunName(t paired.Turn) string {
	side := string(t.Side)
	if t.Null {
		side = "base against base"
	}
	return fmt.Sprintf("%s, run %d (%s)", t.Slot, t.Place, side)
}
