package simtime

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"dyno/bench/internal/simtime/probe/wire"
)

// blocksOf parses lines of the form "function: code".
func blocksOf(text string) (list []sourceBlock) {
	for i, line := range strings.Split(text, "\n") {
		function, code, _ := strings.Cut(line, ": ")
		block := wire.Block{Function: "a." + function, File: "a.go", From: wire.Position{Line: i + 1}}
		tokens := tokensOf([]byte(code))
		list = append(list, sourceBlock{ChangedBlock{Block: block, Number: i}, declaration{tokens: tokens}})
	}
	return list
}

func TestChangedBlocks(t *testing.T) {
	const base = "f: if cached\nf: return hit\nf: return load(Step)\ng: return hit"
	for name, c := range map[string]struct {
		head              string
		functions, values []string
		want              string
	}{
		"renamed and moved": {head: "g: return hit\nh: if cached\nh: return hit\ni: return load(Step)", want: "[]"},
		"edited":            {head: strings.Replace(base, "return hit", "return miss", 1), want: "[a.go:2 in a.f]"},
		"added error":       {head: base + "\ng: return nil, err", want: "[]"},
		"added copy":        {head: base + "\nf: return hit", want: "[a.go:5 in a.f]"},
		"changed constant":  {head: base, values: []string{"a.Step"}, want: "[a.go:3 in a.f]"},
		"changed case":      {head: base, functions: []string{"a.f"}, want: "[a.go:1 in a.f]"},
		"deleted branch": {head: "f: return load(Step)\ng: return hit",
			want: "[the deleted a.go:1 in a.f the deleted a.go:2 in a.f]"},
	} {
		if got := fmt.Sprint(changedBlocks(blocksOf(base), blocksOf(c.head), c.functions, c.values)); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestTextOfABlock(t *testing.T) {
	lines := strings.SplitAfter("if a {\n\tb()\n} else { c() }\n", "\n")
	for want, b := range map[string]wire.Block{
		"b()": {From: wire.Position{Line: 1, Column: 6}, To: wire.Position{Line: 3, Column: 2}},
		"c()": {From: wire.Position{Line: 3, Column: 8}, To: wire.Position{Line: 3, Column: 15}},
	} {
		if got := textOf(lines, b); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

// The head must run a changed block, and the base a deleted block. The workloads with the real kernel do not count.
func TestOnlyJudgedBlocksCountAsMeasured(t *testing.T) {
	taking := func(bits byte) Probe {
		return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
			o, err := counting(1, 0, map[string]float64{"a.f": 1})(ctx, job)
			if o.Taken = []byte{bits}; job.Scenario == "files" {
				o.Taken = []byte{0b1111}
			}
			return o, err
		}
	}
	var changes Changes
	for i, b := range blocksOf("f: a\nf: b\nf: c\nf: d") {
		b.Deleted = i >= 2
		changes.Blocks = append(changes.Blocks, b.ChangedBlock)
	}
	r := runCheck(t, Check{Base: taking(0b0110), Head: taking(0b1001), Changes: changes})
	want := "ran 2 of 4 changed blocks of the broker (50 %); not measured: a.go:2 in a.f, the deleted a.go:4 in a.f"
	if !strings.Contains(strings.Join(r.Notes, "\n"), want) {
		t.Errorf("got %q", r.Notes)
	}
}
