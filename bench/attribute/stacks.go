package attribute

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"dyno/internal/timeseries"

	"github.com/google/pprof/profile"
)

// Side holds the measurements of one commit (base or head) in one block of runs.
type Side struct {
	// Profiles are the CPU profiles of all brokers in all runs of this commit.
	Profiles []*profile.Profile
	// CPU is the total CPU use of the brokers in those runs, in CPU-seconds per million records. The profiles are
	// scaled to this total, so they need not cover a whole run.
	CPU float64
}

// Block holds the measurements of the base and head commits from one block of paired runs.
type Block struct{ Base, Head Side }

// stack is one call stack and its CPU cost in the base and head commits.
type stack struct {
	frames []int  // function ids: first the function that the cost is attributed to, then its callers
	leaf   string // the function that was executing, possibly in a library
	cost   sides
}

// costs holds one cost for each block of runs.
type costs []float64

func (c costs) add(o costs) {
	for i, v := range o {
		c[i] += v
	}
}

func minus(a, b costs) costs {
	d := slices.Clone(a)
	for i, v := range b {
		d[i] -= v
	}
	return d
}

// sides holds the costs of the base and head commits, in CPU-seconds per million records.
type sides [2]costs

func (t *table) zeroCosts() sides { return sides{make(costs, t.blocks), make(costs, t.blocks)} }

func (s sides) add(o sides) {
	s[0].add(o[0])
	s[1].add(o[1])
}

// rise returns the cost increase from the base commit to the head commit, for each block of runs.
func (s sides) rise() costs { return minus(s[1], s[0]) }

func (c costs) mean() float64 { return timeseries.Sum(c) / float64(len(c)) }

// table holds the call stacks of all CPU profiles, with their costs in each block of runs.
type table struct {
	own    string // name prefix of the project's functions; "" matches all
	blocks int
	names  []string
	ids    map[string]int
	stacks []*stack
	byKey  map[string]*stack
}

// readProfiles builds the table of call stacks from the CPU profiles of all blocks of runs. Error: ErrProfile.
func readProfiles(blocks []Block, own string) (*table, error) {
	t := &table{own: own, blocks: len(blocks), ids: map[string]int{}, byKey: map[string]*stack{}}
	for n := range blocks {
		for i, side := range []*Side{&blocks[n].Base, &blocks[n].Head} {
			if err := t.addSide(n, i, side); err != nil {
				return nil, fmt.Errorf("block %d: %w", n+1, err)
			}
		}
	}
	return t, nil
}

func (t *table) addSide(block, side int, s *Side) error {
	if !(s.CPU > 0) || math.IsInf(s.CPU, 1) {
		return fmt.Errorf("%w: total CPU cost (%v CPU-seconds per million records) is invalid", ErrProfile, s.CPU)
	}
	total := 0.0
	for _, p := range s.Profiles {
		at, err := cpuIndex(p)
		if err != nil {
			return err
		}
		for _, sample := range p.Sample {
			total += float64(sample.Value[at])
		}
	}
	if total == 0 {
		return fmt.Errorf("%w: no samples in %d profiles", ErrProfile, len(s.Profiles))
	}
	for _, p := range s.Profiles {
		at, _ := cpuIndex(p)
		for _, sample := range p.Sample {
			if v := float64(sample.Value[at]); v > 0 {
				t.stack(sample).cost[side][block] += v / total * s.CPU
			}
		}
	}
	return nil
}

// cpuIndex returns the index of the CPU time among the values of a sample.
func cpuIndex(p *profile.Profile) (int, error) {
	for i, t := range p.SampleType {
		if t.Type == "cpu" {
			return i, nil
		}
	}
	return 0, fmt.Errorf("%w: the profile has no cpu sample type", ErrProfile)
}

// stack returns the table entry for the sample's call stack, creating it if necessary. Go profiles record inlined calls
// as frames, so the compiler's inlining does not shift costs.
func (t *table) stack(s *profile.Sample) *stack {
	names := functionNames(s)
	if len(names) == 0 {
		names = []string{"unknown"}
	}
	leaf := names[0]
	if at := slices.IndexFunc(names, t.ours); at > 0 {
		names = names[at:]
	}
	key := leaf + "\n" + strings.Join(names, "\n")
	if st := t.byKey[key]; st != nil {
		return st
	}
	st := &stack{leaf: leaf, cost: t.zeroCosts()}
	for _, name := range names {
		st.frames = append(st.frames, t.id(name))
	}
	t.byKey[key] = st
	t.stacks = append(t.stacks, st)
	return st
}

// functionNames returns the call stack of a sample, innermost function first.
func functionNames(s *profile.Sample) (names []string) {
	for _, loc := range s.Location {
		for _, line := range loc.Line {
			if line.Function != nil {
				names = append(names, line.Function.Name)
			}
		}
	}
	return names
}

func (t *table) ours(name string) bool { return strings.HasPrefix(name, t.own) }

func (t *table) id(name string) int {
	id, ok := t.ids[name]
	if !ok {
		id = len(t.names)
		t.ids[name] = id
		t.names = append(t.names, name)
	}
	return id
}

// sum returns the total cost of the stacks for which the predicate is true.
func (t *table) sum(which func(*stack) bool) sides {
	both := t.zeroCosts()
	for _, st := range t.stacks {
		if which(st) {
			both.add(st.cost)
		}
	}
	return both
}

// function holds the costs, callers and callees of one function.
type function struct {
	id      int
	flat    sides // cost without callees
	cum     sides // cost including callees
	callers map[int]bool
	callees map[int]bool
}

// functions aggregates the stacks by function.
func (t *table) functions() []*function {
	fs := make([]*function, len(t.names))
	for id := range fs {
		fs[id] = &function{id: id, flat: t.zeroCosts(), cum: t.zeroCosts(), callers: map[int]bool{},
			callees: map[int]bool{}}
	}
	for _, st := range t.stacks {
		for i, id := range st.frames {
			f := fs[id]
			if i+1 < len(st.frames) && st.frames[i+1] != id {
				f.callers[st.frames[i+1]] = true
				fs[st.frames[i+1]].callees[id] = true
			}
			if !slices.Contains(st.frames[:i], id) { // count a recursive function only once per stack
				f.cum.add(st.cost)
			}
			if i == 0 {
				f.flat.add(st.cost)
			}
		}
	}
	return fs
}
