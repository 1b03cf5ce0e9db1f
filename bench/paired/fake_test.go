package paired

import (
	"context"
	"encoding/json"
	"fmt"
	"iter"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"dyno/bench/gate"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is an Environment without real programs. Each run returns the configured value of its side.
type fake struct {
	runs   []Turn // in the order of execution
	links  []Slot
	ahead  []Slot
	probes int
	dirs   int
	now    Reading
	linked map[Side]string

	// steal, if set, returns the fraction of CPU time stolen during the block of the nth link, counted from 1.
	steal func(link int) float64
	// before, if set, is called before the nth run, from 1; its error ends the run.
	before func(n int) error
	// spoil, if set, modifies the outcome of a run.
	spoil func(n int, t Turn, o *Outcome)
}

func (f *fake) Probe(context.Context, uint64) (map[string]float64, error) {
	f.probes++
	return map[string]float64{"rate": 1000}, nil
}

func (f *fake) Link(_ context.Context, s Slot, a Assignment) (map[Side]string, error) {
	f.links = append(f.links, s)
	f.linked = map[Side]string{}
	for side, layout := range a.Layouts {
		f.linked[side] = fmt.Sprintf("%s-%d", side, layout)
	}
	return f.linked, nil
}

func (f *fake) Rest(context.Context, Slot) error { return nil }

func (f *fake) Run(ctx context.Context, turns []Turn) iter.Seq2[Outcome, error] {
	return func(yield func(Outcome, error) bool) {
		for _, t := range turns {
			if out, err := f.run(ctx, t); !yield(out, err) || err != nil {
				return
			}
		}
	}
}

func (f *fake) run(ctx context.Context, t Turn) (Outcome, error) {
	f.runs = append(f.runs, t)
	n := len(f.runs)
	if f.before != nil {
		if err := f.before(n); err != nil {
			return Outcome{}, err
		}
	}
	if ctx.Err() != nil {
		return Outcome{}, ctx.Err()
	}
	share := 0.0
	if f.steal != nil {
		share = f.steal(len(f.links))
	}
	f.now.Mono += time.Second
	f.now.Boot += time.Second
	f.now.Wall += time.Second
	f.now.Total += 2
	f.now.Steal += 2 * share
	f.dirs++
	out := Outcome{Began: time.Unix(0, int64(f.now.Mono)), Seconds: 1, Program: f.linked[t.Side],
		Dir: fmt.Sprintf("%06d", f.dirs), Status: OK,
		Values: map[string]float64{"cpu": float64(n), "rate": t.Load["rate"]}}
	if f.spoil != nil {
		f.spoil(n, t, &out)
	}
	return out, nil
}

func (f *fake) Look() Reading { return f.now }

// Ahead records the announced block, so that tests can compare it with the next call of Link.
func (f *fake) Ahead(_ context.Context, s Slot, _ Assignment) { f.ahead = append(f.ahead, s) }

// wants is a fake judge. It asks for blocks until it has seen the configured numbers of base/head blocks and
// confirmation blocks, and keeps the evidence.
type wants struct {
	blocks, confirm int
	seen            *gate.Evidence
}

func (w *wants) judge(r gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
	w.seen = e
	d := &gate.Decision{Verdict: gate.Continue}
	if d.Need.Blocks = r.Slots(w.blocks) - gate.Counted(e.Blocks); d.Need.Blocks <= 0 {
		d.Need = gate.Need{Confirm: w.confirm - gate.Counted(e.Confirm)}
		if d.Need.Confirm <= 0 {
			d.Verdict = gate.Inconclusive
		}
	}
	return d, nil
}

// strict holds limits that require a quiet machine.
var strict = Limits{Steal: 0.01, Foreign: 0.10, Memory: 0.05}

var plan = Plan{Rule: gate.Rule{Metrics: []gate.Metric{{Name: "cpu"}, {Name: "rate", Higher: true}}, Looks: []int{6, 9},
	Nulls: 2, Confirm: 3, RedoShare: 0.3}}

// decided is the End of a comparison in which the judge reached a verdict.
func decided(e End) bool { return e.Decision != nil && e.Unfit == "" && e.Broken == "" }

func header(seed uint64) Header {
	return Header{Lane: "t", Base: "b", Head: "h", Config: json.RawMessage(`{"x":1}`), Fingerprint: "here", Seed: seed}
}

// compare opens the ledger in dir and runs a comparison to its end.
func compare(t *testing.T, ctx context.Context, dir string, f *fake, w *wants) (End, *Ledger, error) {
	t.Helper()
	return run(t, ctx, dir, &Comparison{Plan: plan, Environment: f, Judge: w.judge, Limits: strict})
}

func run(t *testing.T, ctx context.Context, dir string, c *Comparison) (End, *Ledger, error) {
	t.Helper()
	l, err := OpenLedger(dir, header(7), false)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	c.Environment.(*fake).dirs = 1000 * len(l.Lines) // directory names must be unique across invocations
	c.Ledger = l
	end, err := c.Run(ctx)
	return end, l, err
}

// left returns the number of files in a directory.
func left(dir string) int {
	entries, _ := os.ReadDir(dir)
	return len(entries)
}
