// Package attribute finds the functions that made a new commit (head) slower than an old commit (base). It compares
// their CPU profiles from blocks of paired runs, and reports a function only if the increase in its CPU time exceeds
// the noise.
//
// The package does not take profiles, run programs or write files; package bench does. Attribution has three steps:
//
//  1. Each profile is converted into call stacks with costs in CPU-seconds per million records (stacks.go). Time in
//     libraries and in the runtime is charged to the project function that called them. For example, a copy is charged
//     to the caller of memmove.
//  2. The per-block differences in each function's flat and cumulative cost are tested with a sign-flip test. The false
//     discovery rate over all tests is limited to 5 %.
//  3. An increase that is offset by a decrease in a caller, in a callee or in a removed function is a cost shift
//     (refactorings.go). The remaining increases are reported, and no cost is reported twice.
//
// The caller must randomize the run order of each block independently, and base and head must do the same work in every
// block.
//
// Invariants: if base and head are the same program, a function is falsely reported in at most 5 of 100 comparisons.
// Renaming a function, or moving code between a caller and a callee, is not reported as a regression.
//
// FindWaits (wait_profile_diff.go) compares wall-clock, block and mutex profiles, to find a regression that costs no
// CPU time.
//
// Sources: FBDetect (SOSP 2024) for cost shifts; Benjamini and Hochberg, 1995.
//
// Read next: stacks.go, refactorings.go.
package attribute

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"dyno/bench/stats"
)

var (
	// ErrProfile means that a profile contains no CPU time.
	ErrProfile = errors.New("not a CPU profile")
	// ErrBlocks means that there are too few or too many blocks of paired runs for the sign-flip test.
	ErrBlocks = errors.New("unsupported number of blocks")
)

// Schema identifies the JSON format of an Attribution.
const Schema = "dyno.attribution/1"

// FalseDiscoveries is the false discovery rate: the expected fraction of reported functions that are false positives.
const FalseDiscoveries = 0.05

const (
	confidence = 0.95 // confidence level of the intervals of cost changes
	// testShare is the smallest fraction of the total CPU time that a function must use to be tested for a slowdown.
	// The fraction is averaged over the base and head commits.
	testShare = 0.001
	partsMax  = 3 // maximum length of Function.In
)

// Attribution lists the functions that got slower between two commits, according to their CPU profiles.
type Attribution struct {
	Schema   string     `json:"schema"`
	Blocks   int        `json:"blocks"`
	Tested   int        `json:"tested"` // number of tests; each function has two, for its flat and its cumulative cost
	Total    Change     `json:"total"`  // change in total CPU time
	Named    []Function `json:"named"`  // functions that got slower, largest increase first
	Shifted  []Shift    `json:"shifted,omitempty"`
	Renamed  []Rename   `json:"renamed,omitempty"`  // set only in older stored results; see Shifted
	Profiles string     `json:"profiles,omitempty"` // directory of the profiles; set by the caller
	Phase    string     `json:"phase,omitempty"`    // benchmark phase that was profiled; set by the caller
	Waits    *Waits     `json:"waits,omitempty"`    // nil unless waiting was profiled; set by the caller
}

// Change compares a cost between the base and head commits, in CPU-seconds per million records.
type Change struct {
	Base float64 `json:"base"`
	Head float64 `json:"head"`
	// More is the estimated cost increase from the base commit to the head commit (Hodges-Lehmann estimate). Low and
	// High are the limits of its 95 % confidence interval.
	More float64 `json:"more"`
	Low  float64 `json:"low"`
	High float64 `json:"high"`
	P    float64 `json:"p"` // one-sided p-value for an increase
}

// Function is one function that got slower.
type Function struct {
	Name string `json:"name"`
	Was  string `json:"was,omitempty"` // the function's name in the base commit, if it was renamed
	// Deep is true if the cumulative cost rose but no single callee accounts for the increase. In that case, the flat
	// cost (Own) does not explain the regression.
	Deep bool    `json:"deep"`
	Own  Change  `json:"own"`          // flat cost: excludes callees within the project
	Cum  Change  `json:"cumulative"`   // cumulative cost: includes all callees
	Q    float64 `json:"q"`            // p-value of the increase, adjusted for multiple tests
	Rose Change  `json:"rose"`         // increase minus the cost that moved here from other functions; not tested by Q
	From string  `json:"from"`         // the caller that contributes most to the increase
	In   []Part  `json:"in,omitempty"` // the leaf functions that contribute most to the increase
	// Share is the function's fraction of the increase in total CPU time. It is 0 if the increase in total CPU time is
	// not statistically significant.
	Share   float64  `json:"share"`
	Against []string `json:"against,omitempty"` // functions whose cost decrease was subtracted to compute Rose
}

// Part is the increase in the cost of one leaf function that a reported function calls. The leaf is usually in a
// library or in the runtime.
type Part struct {
	Name string  `json:"name"`
	More float64 `json:"more"`
}

// Shift describes CPU time that moved from some functions to another function, for example in a refactoring.
type Shift struct {
	To   string   `json:"to"`
	From []string `json:"from"`
	Rose float64  `json:"rose"`
	Left float64  `json:"left"` // the cost increase of To, minus the cost decreases of the functions in From
}

// Rename holds the old and the new name of a function.
type Rename struct {
	Was string `json:"was"`
	Now string `json:"now"`
}

// attributor holds the state of one call of Attribute.
type attributor struct {
	*table
	seed      uint64
	functions []*function
	critical  float64      // largest p-value that counts as significant
	settled   map[int]bool // functions that were reported or explained by a cost shift
	out       *Attribution
}

// Attribute finds the functions that got slower. The parameter own is the name prefix of the project's functions, such
// as "dyno/". If the prefix is empty, time in a library is not charged to the caller. Attribute does not modify its
// arguments. Errors: ErrBlocks, ErrProfile.
func Attribute(blocks []Block, own string, seed uint64) (*Attribution, error) {
	if least := stats.LeastP(max(1, len(blocks))); least > FalseDiscoveries/10 || len(blocks) > stats.FlipsMax {
		return nil, fmt.Errorf("%w: got %d blocks of runs, want 8 to %d", ErrBlocks, len(blocks), stats.FlipsMax)
	}
	t, err := readProfiles(blocks, own)
	if err != nil {
		return nil, err
	}
	a := &attributor{table: t, seed: seed, functions: t.functions(), settled: map[int]bool{},
		out: &Attribution{Schema: Schema, Blocks: len(blocks)}}
	all := t.sum(func(*stack) bool { return true })
	a.out.Total = a.change(all, all.rise())
	alone, deep, q := a.test()
	a.reportFlat(alone, q)
	a.reportCumulative(deep, q)
	slices.SortStableFunc(a.out.Named, func(x, y Function) int { return cmp.Compare(y.Rose.More, x.Rose.More) })
	return a.out, nil
}

// change summarizes how a cost changed between the two commits. diff holds the difference in each block of runs.
func (a *attributor) change(both sides, diff costs) Change {
	c := Change{Base: both[0].mean(), Head: both[1].mean(), More: stats.HodgesLehmann(diff),
		P: stats.SignFlip(diff, a.seed)}
	c.Low, c.High = stats.ShiftInterval(diff, confidence, a.seed)
	return c
}

// selectFunctions returns the most expensive functions, which will be tested for a slowdown. It limits their number so
// that a single regression can still be significant after the adjustment for multiple tests. It ranks the functions by
// the sum of their costs in both commits, so the selection is independent of the difference that is tested.
func (a *attributor) selectFunctions() []*function {
	cost := func(f *function) float64 { return f.cum[0].mean() + f.cum[1].mean() }
	list := sortDescending(slices.Clone(a.functions), cost)
	floor := testShare * (a.out.Total.Base + a.out.Total.Head)
	most := int(FalseDiscoveries / stats.LeastP(a.blocks) / 2)
	n := 0
	for n < min(len(list), most) && cost(list[n]) >= floor {
		n++
	}
	return list[:n]
}

// test returns the functions whose flat cost rose significantly, and the functions whose cumulative cost rose
// significantly. Both lists have the largest increase first. The result q maps function ids to adjusted p-values: q[0]
// for flat costs and q[1] for cumulative costs.
func (a *attributor) test() (alone, deep []*function, q [2]map[int]float64) {
	list := a.selectFunctions()
	var p []float64
	for _, f := range list {
		p = append(p, stats.SignFlip(f.flat.rise(), a.seed), stats.SignFlip(f.cum.rise(), a.seed))
	}
	a.out.Tested = len(p)
	q = [2]map[int]float64{{}, {}}
	for i, v := range stats.BenjaminiHochberg(p) {
		f := list[i/2]
		q[i%2][f.id] = v
		if v > FalseDiscoveries {
			continue
		}
		a.critical = max(a.critical, p[i])
		if i%2 == 0 {
			alone = append(alone, f)
		} else {
			deep = append(deep, f)
		}
	}
	alone = sortDescending(alone, func(f *function) float64 { return f.flat.rise().mean() })
	return alone, sortDescending(deep, func(f *function) float64 { return f.cum.rise().mean() }), q
}

// sortDescending sorts list in place by the given key, largest first, and returns it.
func sortDescending(list []*function, of func(*function) float64) []*function {
	slices.SortStableFunc(list, func(x, y *function) int { return cmp.Compare(of(y), of(x)) })
	return list
}

// reportFlat reports the functions whose flat cost rose, unless cost that moved from other functions explains the rise.
func (a *attributor) reportFlat(rising []*function, q [2]map[int]float64) {
	for _, c := range a.shifts(rising) {
		rose := a.change(c.rose.flat, c.diff)
		if rose.P <= a.critical && rose.More > 0 {
			f := a.describe(c.rose, func(st *stack) bool { return st.frames[0] == c.rose.id })
			f.Rose, f.Q = rose, q[0][c.rose.id]
			for _, g := range c.others {
				if a.replaced(g, c.rose) {
					f.Was = a.names[g.id]
				} else {
					f.Against = append(f.Against, a.names[g.id])
				}
			}
			a.add(f, c.rose)
			continue
		}
		s := Shift{To: a.names[c.rose.id], Rose: c.rose.flat.rise().mean(), Left: rose.More}
		for _, g := range c.others {
			s.From = append(s.From, a.names[g.id])
		}
		for _, g := range slices.Concat([]*function{c.rose}, c.also, c.others) {
			a.settled[g.id] = true
		}
		a.out.Shifted = append(a.out.Shifted, s)
	}
}

// reportCumulative reports the functions whose cumulative increase is not explained by a function that was already
// reported. It reports only the innermost function of each call chain. It skips a function whose callers did not get
// slower, because the cost then only moved from one of their callees to another.
func (a *attributor) reportCumulative(rising []*function, q [2]map[int]float64) {
	slices.Reverse(rising) // smallest increase first, so that callees come before their callers
	for _, f := range rising {
		within := func(st *stack) bool { return slices.Contains(st.frames, f.id) && !a.explained(st) }
		both := a.sum(within)
		if stats.SignFlip(both.rise(), a.seed) > a.critical || !a.callersGotSlower(f) {
			continue
		}
		out := a.describe(f, within)
		out.Deep = true
		out.Rose = a.change(both, both.rise())
		out.Q = q[1][f.id]
		a.add(out, f)
	}
}

// explained reports whether the cost of the call stack has already been attributed to a function.
func (a *attributor) explained(st *stack) bool {
	return a.settled[st.frames[0]] ||
		slices.ContainsFunc(a.out.Named, func(f Function) bool {
			return f.Deep && slices.Contains(st.frames, a.ids[f.Name])
		})
}

// callersGotSlower reports whether the callers of f got slower. If f has no callers, it tests the total CPU time.
func (a *attributor) callersGotSlower(f *function) bool {
	both := a.sum(func(st *stack) bool {
		above := len(f.callers) == 0 || slices.ContainsFunc(st.frames, func(id int) bool { return f.callers[id] })
		return above && !a.explained(st)
	})
	return stats.SignFlip(both.rise(), a.seed) <= neighbourP
}

func (a *attributor) add(f Function, of *function) {
	if whole := &a.out.Total; whole.Low > 0 {
		f.Share = f.Rose.More / whole.More
	}
	if !f.Deep {
		a.settled[of.id] = true
	}
	a.out.Named = append(a.out.Named, f)
}

// describe builds the report entry for function f. It breaks down the cost increase of the call stacks that match the
// predicate, by leaf function and by caller.
func (a *attributor) describe(f *function, which func(*stack) bool) Function {
	name := a.names[f.id]
	out := Function{Name: name, Own: a.change(f.flat, f.flat.rise()), Cum: a.change(f.cum, f.cum.rise())}
	inside, from := map[string]float64{}, map[string]float64{}
	for _, st := range a.stacks {
		if !which(st) {
			continue
		}
		more := st.cost.rise().mean()
		inside[st.leaf] += more
		if above := st.frames[slices.Index(st.frames, f.id)+1:]; len(above) > 0 {
			from[a.names[above[0]]] += more
		}
	}
	for i, p := range sortedParts(inside) {
		if i < partsMax && p.More > 0 && p.Name != name {
			out.In = append(out.In, p)
		}
	}
	if callers := sortedParts(from); len(callers) > 0 {
		out.From = callers[0].Name
	}
	return out
}

func sortedParts(of map[string]float64) (parts []Part) {
	for name, more := range of {
		parts = append(parts, Part{name, more})
	}
	slices.SortFunc(parts, func(x, y Part) int {
		return cmp.Or(cmp.Compare(y.More, x.More), cmp.Compare(x.Name, y.Name))
	})
	return parts
}
