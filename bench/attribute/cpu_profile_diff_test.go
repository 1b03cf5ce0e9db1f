package attribute

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/google/pprof/profile"

	"dyno/bench/internal/pproftest"
)

// program maps each call stack, written from the leaf to the root, to its cost in CPU-s per million records.
type program map[string]float64

// broker returns a program that resembles the broker and costs 10 CPU-s per million records.
func broker() program {
	return program{
		"runtime.memmove<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).run":                                     1.0,
		"syscall.Syscall6<dyno/wal.(*flusher).toDisk<dyno/wal.(*flusher).run":                                 1.5,
		"dyno/wal.crc<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).run":                                        0.8,
		"dyno/engine/partition.stamp<dyno/engine/replica.(*Replica).Turn<dyno/engine/multiraft.run":           0.5,
		"dyno/engine/replica.(*Replica).record<dyno/engine/replica.(*Replica).Turn<dyno/engine/multiraft.run": 0.7,
		"go.etcd.io/raft.step<dyno/engine/replica.(*Replica).Turn<dyno/engine/multiraft.run":                  1.2,
		"dyno/engine/partition.ParseBatch<dyno/engine/kafka.(*conn).produce<dyno/engine/kafka.read":           1.6,
		"dyno/engine/kafka.walkProduce<dyno/engine/kafka.(*conn).produce<dyno/engine/kafka.read":              0.4,
		"syscall.read<dyno/engine/kafka.(*conn).fill<dyno/engine/kafka.read":                                  0.9,
		"runtime.gcDrain<runtime.gcBgMarkWorker":                                                              0.6,
		"runtime.futex<runtime.mcall":                                                                         0.8,
	}
}

// with returns a copy of the program with the given costs changed. A cost of 0 removes a stack.
func (p program) with(changes program) program {
	out := maps.Clone(p)
	maps.Copy(out, changes)
	return out
}

// measure simulates the profile of a run over the given millions of records. The 10 ms samples have Poisson noise, and
// drift scales the cost of the whole run.
func (p program) measure(r *rand.Rand, millions, drift float64) Side {
	stacks, cpu := map[string]int64{}, 0.0
	for _, k := range slices.Sorted(maps.Keys(p)) {
		n := poisson(r, p[k]*drift*millions*100)
		cpu += float64(n) / 100
		names := strings.Split(k, "<")
		slices.Reverse(names)
		stacks[strings.Join(names, ";")] = int64(n) * 10e6
	}
	return Side{Profiles: []*profile.Profile{pproftest.CPU(stacks)}, CPU: cpu / millions}
}

// poisson draws a Poisson variate using the normal approximation, which is accurate enough for sample counts.
func poisson(r *rand.Rand, mean float64) int {
	return max(0, int(math.Round(mean+math.Sqrt(mean)*r.NormFloat64())))
}

// blocks simulates n blocks of base against head. Each side has about 2,500 samples per block, and both sides of a
// block share the same drift.
func blocks(seed uint64, n int, base, head program) (list []Block) {
	r := rand.New(rand.NewPCG(seed, 7))
	for range n {
		drift := 1 + 0.03*r.NormFloat64()
		list = append(list, Block{base.measure(r, 2.5, drift), head.measure(r, 2.5, drift)})
	}
	return list
}

func attribute(t *testing.T, seed uint64, n int, base, head program) *Attribution {
	t.Helper()
	a, err := Attribute(blocks(seed, n, base, head), "dyno/", seed)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (a *Attribution) names() (names []string) {
	for _, f := range a.Named {
		names = append(names, f.Name)
	}
	return names
}

const parseStack = "dyno/engine/partition.ParseBatch<dyno/engine/kafka.(*conn).produce<dyno/engine/kafka.read"

// TestAttribute adds 5 % of the total cost to one function. That function must always be reported first. Up to 5 % of
// all reported functions may be false positives.
func TestAttribute(t *testing.T) {
	others, missed := 0, 0
	for seed := range uint64(40) {
		a := attribute(t, seed+1, 12, broker(), broker().with(program{parseStack: 2.1}))
		if len(a.Named) == 0 || a.Named[0].Name != "dyno/engine/partition.ParseBatch" {
			t.Errorf("seed %d: named %v", seed, a.names())
			continue
		}
		others += len(a.Named) - 1
		f := a.Named[0]
		if f.Rose.Low > 0.5 || f.Rose.High < 0.5 {
			missed++ // expected for 5 % of the intervals
		}
		if math.Abs(f.Rose.More-0.5) > 0.15 {
			t.Errorf("seed %d: rose by %.3f, planted 0.5", seed, f.Rose.More)
		}
		if f.Share < 0.6 || f.From != "dyno/engine/kafka.(*conn).produce" || f.Q > FalseDiscoveries {
			t.Errorf("seed %d: %+v", seed, f)
		}
	}
	if others > 8 || missed > 6 {
		t.Errorf("40 attributions had %d false positives, and %d intervals missed the planted cost", others, missed)
	}
}

// TestNothing compares a program with itself. At most 5 % of the attributions may report a function, so 10 of 200 are
// expected. The probability of 22 or more is below 1 in 1,000.
func TestNothing(t *testing.T) {
	const trials = 200
	wrong := 0
	for seed := range uint64(trials) {
		if a := attribute(t, seed+1000, 12, broker(), broker()); len(a.Named) > 0 {
			wrong++
		}
	}
	t.Logf("%d of %d", wrong, trials)
	if wrong > 21 {
		t.Errorf("a function was reported in %d of %d attributions of a program to itself", wrong, trials)
	}
}

// moved renames stacks without changing their cost. pairs lists old and new stacks alternately.
func moved(p program, pairs ...string) program {
	out := p.with(nil)
	for i := 0; i < len(pairs); i += 2 {
		out[pairs[i+1]] = out[pairs[i]]
		delete(out, pairs[i])
	}
	return out
}

const (
	layCopy = "runtime.memmove<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).run"
	layCRC  = "dyno/wal.crc<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).run"
	record  = "dyno/engine/replica.(*Replica).record<dyno/engine/replica.(*Replica).Turn<dyno/engine/multiraft.run"
)

// TestMoved checks that a cost that was only renamed or moved is not reported.
func TestMoved(t *testing.T) {
	all := 0
	for i, c := range []struct {
		name string
		head program
	}{
		{"a leaf renamed", moved(broker(), parseStack,
			"dyno/engine/partition.Decode<dyno/engine/kafka.(*conn).produce<dyno/engine/kafka.read")},
		{"a caller renamed", moved(broker(), layCopy, "runtime.memmove<dyno/wal.(*flusher).put<dyno/wal.(*flusher).run",
			layCRC, "dyno/wal.crc<dyno/wal.(*flusher).put<dyno/wal.(*flusher).run")},
		{"a package renamed",
			moved(broker(), layCopy, "runtime.memmove<dyno/log.(*flusher).lay<dyno/log.(*flusher).run", layCRC,
				"dyno/log.crc<dyno/log.(*flusher).lay<dyno/log.(*flusher).run",
				"syscall.Syscall6<dyno/wal.(*flusher).toDisk<dyno/wal.(*flusher).run",
				"syscall.Syscall6<dyno/log.(*flusher).toDisk<dyno/log.(*flusher).run")},
		{"a call dissolved", moved(broker(), record, "dyno/engine/replica.(*Replica).Turn<dyno/engine/multiraft.run")},
		{"a call dissolved that calls", moved(broker(), layCopy, "runtime.memmove<dyno/wal.(*flusher).run", layCRC,
			"dyno/wal.crc<dyno/wal.(*flusher).run")},
		{"split off", moved(broker(), parseStack, "dyno/engine/partition.checksum<"+parseStack)},
		{"a function between", moved(broker(), layCopy,
			"runtime.memmove<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).add<dyno/wal.(*flusher).run",
			layCRC, "dyno/wal.crc<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).add<dyno/wal.(*flusher).run")},
	} {
		named := 0
		for seed := range uint64(10) {
			a := attribute(t, 100*uint64(i)+seed+1, 12, broker(), c.head)
			if len(a.Named) > 0 {
				named++
				t.Logf("%s, seed %d: named %v", c.name, seed, a.names())
			}
		}
		if all += named; named > 3 {
			t.Errorf("%s: a function was reported in %d of 10 attributions", c.name, named)
		}
	}
	if all > 9 { // 5 % of 70 may be false positives; the probability of more than 9 is below 1 in 500
		t.Errorf("a function was reported in %d of 70 attributions", all)
	}
}

// many returns the broker program plus a function with sixty callees, each of which has the given cost.
func many(cost float64) program {
	p := broker()
	for i := range 60 {
		p[fmt.Sprintf("dyno/x.f%d<dyno/x.many<dyno/engine/kafka.read", i)] = cost
	}
	return p
}

// TestWhatIsTold checks the details of the first reported function.
func TestWhatIsTold(t *testing.T) {
	const copied, decode = "runtime.memmove<bytes.Clone<" + parseStack,
		"dyno/engine/partition.Decode<dyno/engine/kafka.(*conn).produce<dyno/engine/kafka.read"
	const turn, crc = "dyno/engine/replica.(*Replica).Turn<dyno/engine/multiraft.run",
		"dyno/wal.crc<dyno/wal.(*flusher).lay<dyno/wal.(*flusher).run"
	near := func(rose Change, want, by float64) bool { return math.Abs(rose.More-want) <= by }
	for name, c := range map[string]struct {
		seed       uint64
		base, head program
		alone      bool // no other function may be reported
		want       string
		told       func(a *Attribution, f *Function) bool
	}{
		"who asked for a copy is blamed, and the copy told": {3, broker(), broker().with(program{copied: 0.6}), true,
			"dyno/engine/partition.ParseBatch",
			func(_ *Attribution, f *Function) bool { return len(f.In) > 0 && f.In[0].Name == "runtime.memmove" }},
		"a new name, with the old one, and only what is more": {5, broker(),
			moved(broker(), parseStack, decode).with(program{decode: 2.1}), true, "dyno/engine/partition.Decode",
			func(_ *Attribution, f *Function) bool {
				return f.Was == "dyno/engine/partition.ParseBatch" && near(f.Rose, 0.5, 0.2)
			}},
		"work that moved into the caller, where it costs more": {6, broker(),
			moved(broker(), record, turn).with(program{turn: 1.4}), false, "dyno/engine/replica.(*Replica).Turn",
			func(_ *Attribution, f *Function) bool { return len(f.Against) > 0 && near(f.Rose, 0.7, 0.25) }},
		"the function that callees share, of which none can be named": {8, many(0.02), many(0.025), false,
			"dyno/x.many", func(_ *Attribution, f *Function) bool { return f.Deep }},
		"no share of a whole that did not move": {5, broker(), broker().with(program{parseStack: 2.1, crc: 0.3}), true,
			"dyno/engine/partition.ParseBatch",
			func(a *Attribution, f *Function) bool {
				return f.Share == 0 && !strings.Contains(a.Headline(), "of the rise")
			}},
	} {
		a := attribute(t, c.seed, 12, c.base, c.head)
		if len(a.Named) == 0 || c.alone && len(a.Named) > 1 || a.Named[0].Name != c.want || !c.told(a, &a.Named[0]) {
			t.Errorf("%s: %+v", name, a.Named)
		}
	}
	plain, err := Attribute(blocks(3, 12, broker(), broker().with(program{copied: 0.6})), "", 3)
	if err != nil || len(plain.Named) == 0 || plain.Named[0].Name != "runtime.memmove" {
		t.Errorf("without a prefix: %+v, %v", plain, err)
	}
}

// TestRefused checks the errors for too few blocks and for unusable profiles.
func TestRefused(t *testing.T) {
	if _, err := Attribute(blocks(1, 7, broker(), broker()), "dyno/", 1); !errors.Is(err, ErrBlocks) {
		t.Errorf("7 blocks: %v", err)
	}
	list := blocks(1, 12, broker(), broker())
	list[3].Head.Profiles[0].SampleType[1].Type = "inuse_space"
	if _, err := Attribute(list, "dyno/", 1); !errors.Is(err, ErrProfile) {
		t.Errorf("a heap profile: %v", err)
	}
	list = blocks(1, 12, broker(), broker())
	list[3].Base.Profiles = nil
	if _, err := Attribute(list, "dyno/", 1); !errors.Is(err, ErrProfile) {
		t.Errorf("a side without a profile: %v", err)
	}
}

// TestText checks that both output formats contain the regressed function and its numbers.
func TestText(t *testing.T) {
	a := attribute(t, 1, 12, broker(), broker().with(program{parseStack: 2.1}))
	a.Phase = "produce"
	for what, out := range map[string]string{"text": a.Text(), "Markdown": a.Markdown()} {
		for _, want := range []string{"dyno/engine/partition.ParseBatch", "12 further blocks (produce)",
			"% of the rise"} {
			if !strings.Contains(out, want) {
				t.Errorf("%s has no %q:\n%s", what, want, out)
			}
		}
	}
	if !strings.Contains(a.Markdown(), `(\*conn).produce`) {
		t.Errorf("method names are not escaped:\n%s", a.Markdown())
	}
	none := attribute(t, 1001, 12, broker(), broker())
	if !strings.Contains(none.Headline(), "no function got slower") {
		t.Errorf("nothing named: %s", none.Headline())
	}
}
