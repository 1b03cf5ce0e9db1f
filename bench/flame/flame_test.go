package flame

import (
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"dyno/bench/draw"
	"dyno/bench/internal/pproftest"
)

var rects = regexp.MustCompile(
	`<g><title>([^<]*)</title><rect class="mark frame (\w+)" x="[\d.]+" y="(\d+)" width="([\d.]+)"`)

// rect is a frame as it was drawn.
type rect struct {
	class      string
	row, width float64
}

// drawn returns all frames of a graph, and a map of the frames that represent a single function, by name.
func drawn(t *testing.T, f draw.Figure) (all []rect, by map[string]rect) {
	t.Helper()
	by = map[string]rect{}
	for _, m := range rects.FindAllStringSubmatch(string(f.SVG), -1) {
		y, yErr := strconv.ParseFloat(m[3], 64)
		width, err := strconv.ParseFloat(m[4], 64)
		if err := errors.Join(yErr, err); err != nil {
			t.Fatal(err)
		}
		name, _, _ := strings.Cut(m[1], ": ")
		by[name] = rect{m[2], y / rowHeight, width}
		all = append(all, by[name])
	}
	return all, by
}

func TestFigure(t *testing.T) {
	p := pproftest.CPU(map[string]int64{
		"main.main;dyno/engine.(*Node).run,dyno/engine.step;syscall.Syscall": 600,
		"main.main;dyno/engine.(*Node).run":                                  200,
		"main.main;a.rec;a.rec":                                              200,
	})
	f, err := Figure("t", "s", Side{Profile: p, Cost: 5})
	if err != nil {
		t.Fatal(err)
	}
	_, got := drawn(t, f)
	for name, want := range map[string][2]float64{ // row and width
		"all": {0, 1000}, "main.main": {1, 1000}, "dyno/engine.(*Node).run": {2, 800}, "dyno/engine.step": {3, 600},
		"syscall.Syscall": {4, 600},
	} {
		if r := got[name]; r.row != want[0] || math.Abs(r.width-want[1]) > 0.5 {
			t.Errorf("%s: %+v, want %v", name, r, want)
		}
	}
	if got["dyno/engine.step"].class != "own" || got["syscall.Syscall"].class != "disk" || got["a.rec"].class != "lib" {
		t.Errorf("colours %v", got)
	}
	var rows []string
	for _, r := range f.Data.Rows {
		rows = append(rows, strings.Join(r, "|"))
	}
	// A recursive function is counted once in its cumulative cost.
	if want := "syscall.Syscall|3|3;a.rec|1|1;dyno/engine.(*Node).run|1|4"; strings.Join(rows, ";") != want {
		t.Errorf("table %v, want %s", rows, want)
	}
}

func TestDifference(t *testing.T) {
	base := pproftest.CPU(map[string]int64{"main.main;a.same": 50, "main.main;a.less": 40, "main.main;a.gone": 10})
	// The sample counts are equal, but the total cost is 50 % higher.
	head := pproftest.CPU(map[string]int64{"main.main;a.same": 100, "main.main;a.less": 60, "main.main;a.more": 140})
	f, err := Difference("t", "s", Side{Name: "base", Profile: base, Cost: 10},
		Side{Name: "head", Profile: head, Cost: 15})
	if err != nil {
		t.Fatal(err)
	}
	_, got := drawn(t, f)
	for name, want := range map[string]string{"a.same": "same", "a.less": "less3", "a.gone": "less3", "a.more": "more3",
		"main.main": "more3"} {
		if got[name].class != want {
			t.Errorf("%s is %+v, want %s", name, got[name], want)
		}
	}
	if w := got["a.more"].width; math.Abs(w-1000*3.5/12.5) > 1 {
		t.Errorf("a.more is %v wide", w)
	}
	if !strings.Contains(string(f.SVG), ">+ a.more<") || !strings.Contains(string(f.SVG), ">− a.less<") {
		t.Errorf("only the colour shows the direction of a change:\n%s", f.SVG)
	}
	if r := strings.Join(f.Data.Rows[0], "|"); r != "a.more|0|7|+7|+7" {
		t.Errorf("most changed: %s", r)
	}
	if r := f.Data.Rows[1]; r[0] != "a.gone" && r[0] != "a.less" {
		t.Errorf("then: %v", r)
	}
	// Without costs, the profiles are compared as percentages.
	f, err = Difference("t", "s", Side{Profile: base}, Side{Profile: head, Cost: 15})
	if err != nil || !strings.Contains(f.Text, "from 100 to 100 %") {
		t.Errorf("%v, %v", f.Text, err)
	}
}

// A graph stays small regardless of the number of functions and the stack depth. Omitted frames still contribute to the
// width.
func TestPicturesAreBounded(t *testing.T) {
	stacks := map[string]int64{}
	for i := range 20_000 {
		f := i % 400 // each wide enough to be drawn
		stacks[fmt.Sprintf("main.main;a.f%d;a.g%d;a.h%d;a.i%d", f, f, f, i)] = int64(1 + i%7)
	}
	deep := strings.TrimSuffix(strings.Repeat("a.deep;", 500), ";")
	stacks[deep] = 30_000
	f, err := Figure("t", "s", Side{Profile: pproftest.CPU(stacks), Cost: 1})
	if err != nil {
		t.Fatal(err)
	}
	frames, _ := drawn(t, f)
	if len(frames) > framesMax || len(f.SVG) > 512<<10 || len(f.Data.Rows) > topMost {
		t.Errorf("%d frames, %d bytes, %d rows", len(frames), len(f.SVG), len(f.Data.Rows))
	}
	third := 0.0
	for _, r := range frames {
		if r.row >= depthMax {
			t.Errorf("row %v", r.row)
		} else if r.row == 2 {
			third += r.width
		}
	}
	if third < 990 || third > 1000 {
		t.Errorf("the third row is %v wide: omitted frames are missing from the width", third)
	}
}

func TestTwoDrawingsAreAlike(t *testing.T) {
	p := pproftest.CPU(map[string]int64{"a;b": 1, "a;c": 2, "a;d": 3, "e;f": 1})
	first, err := Figure("t", "s", Side{Profile: p})
	if err != nil {
		t.Fatal(err)
	}
	for range 5 {
		if again, err := Figure("t", "s", Side{Profile: p}); err != nil || again.SVG != first.SVG {
			t.Fatalf("the same profile produced a different graph: %v", err)
		}
	}
}

func TestRead(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cpu.pprof")
	write := func(p *profile.Profile) {
		t.Helper()
		f, err := os.Create(path)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if err := p.Write(f); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := Read(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("no file: %v", err)
	}
	write(pproftest.CPU(map[string]int64{"a": 3}))
	if p, err := Read(path); err != nil || total(p) != 3 {
		t.Errorf("read %v, %v", p, err)
	}
	write(pproftest.CPU(nil))
	if _, err := Read(path); !errors.Is(err, ErrEmpty) {
		t.Errorf("an empty profile: %v", err)
	}
	if _, err := Figure("t", "s", Side{Profile: pproftest.CPU(nil)}); !errors.Is(err, ErrEmpty) {
		t.Errorf("a graph of an empty profile: %v", err)
	}
	if err := os.WriteFile(path, []byte("no profile"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Read(path); err == nil || errors.Is(err, ErrEmpty) {
		t.Errorf("no profile: %v", err)
	}
}

func TestShortNames(t *testing.T) {
	for name, want := range map[string]string{
		"dyno/engine/replica.(*Replica).turn": "replica.(*Replica).turn", "runtime.mallocgc": "runtime.mallocgc",
		"a/b.F[go.shape/x]": "b.F[go.shape/x]", "(x)": "(x)",
	} {
		if got := short(name); got != want {
			t.Errorf("%q: %q, want %q", name, got, want)
		}
	}
}
