package experiments

import (
	"context"
	"errors"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
)

// The commands of make claims decide every target, and end with an answer and a chart.
func TestMakeClaims(t *testing.T) {
	makefile, err := os.ReadFile("../../../Makefile")
	commands := regexp.MustCompile(`experiment (\w+) --only (\S+) --repetitions 6 `).FindAllSubmatch(makefile, -1)
	if err != nil || len(commands) != 2 {
		t.Fatalf("want two commands in the Makefile, got %q and %v", commands, err)
	}
	for _, command := range commands {
		name := string(command[1])
		out := publishFixedRates(t, name, lab.ExperimentConfig{Seed: 1, Repetitions: 6,
			Only: strings.Split(string(command[2]), ",")})
		if want := " 0 unclear\n\nanswer of " + name + ":\n  the claimed "; !strings.Contains(out, want) {
			t.Errorf("want %q in:\n%s", want, out)
		}
		_, path, _ := strings.Cut(out, "\nchart:")
		raw, err := os.ReadFile(strings.TrimSpace(path))
		if svg := string(raw); err != nil || !strings.Contains(svg, ">5,000 records/s<") ||
			strings.Contains(svg, "another path") || strings.Contains(svg, "…") {
			t.Errorf("%s: want a chart with the rate and the whole title of each path, got %v and %s", name, err, svg)
		}
	}
}

// publishFixedRates runs an experiment whose configurations report 1,000, 2,000, ... records/s, and returns its output.
func publishFixedRates(t *testing.T, name string, cfg lab.ExperimentConfig) string {
	e := Plan(name, cfg)
	if err := e.Select(cfg); err != nil || len(e.Targets) != sizes[name][2] {
		t.Fatalf("%s: want all targets, got %d and %v", name, len(e.Targets), err)
	}
	e.DiskNeed = 0
	for i := range e.Cells {
		e.Cells[i].Measure = func(_ context.Context, b *lab.CellEnv) error {
			b.Rep.Values["throughput"] = 1000 * float64(i+1)
			return nil
		}
	}
	var out strings.Builder
	opt, order := labtest.FakeLab(t, labtest.FakeGood), e.Order(cfg.Seed)
	opt.Out = &out
	x, err := lab.OpenExecution(t.Context(), &opt, &e, cfg, len(order))
	if err != nil {
		t.Fatal(err)
	}
	if err = x.All(t.Context(), slices.Values(order)); err == nil {
		_, err = x.Publish(cfg)
	}
	if err := errors.Join(err, x.Close()); err != nil {
		t.Fatal(err)
	}
	return out.String()
}
