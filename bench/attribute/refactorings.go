package attribute

import (
	"slices"
	"strings"

	"dyno/bench/stats"
)

// neighbourP is the significance level for a decrease in the cost of a caller or callee. It needs no adjustment for
// multiple tests, because a falsely detected decrease can hide a regression but cannot cause a false report.
const neighbourP = 0.05

// cluster is a group of functions that moved CPU time among themselves, for example in a refactoring.
type cluster struct {
	rose   *function   // the function to report if the group's net cost rose
	others []*function // functions whose cost fell, offsetting the increase
	also   []*function // further functions whose cost rose, by a smaller amount
	diff   costs       // cost change from the base to the head commit, summed over all functions of the group
}

// shifts groups each function whose cost rose with related functions whose cost fell: its callers, its callees and the
// functions that it replaced. The groups reveal moved code, functions that were merged or split, and renames. The input
// must be sorted by increase, largest first. Each function belongs to at most one group.
func (a *attributor) shifts(rising []*function) []*cluster {
	in := map[int]*cluster{}
	var all []*cluster
	for _, f := range rising {
		c := in[f.id]
		if c == nil {
			c = &cluster{rose: f, diff: f.flat.rise()}
			in[f.id] = c
			all = append(all, c)
		}
		for _, g := range a.cheaperNeighbours(f) {
			if stats.HodgesLehmann(c.diff) <= 0 {
				break // the increase is fully offset
			}
			other := in[g.id]
			switch {
			case other == nil:
				c.others = append(c.others, g)
				c.diff.add(g.flat.rise())
				in[g.id] = c
			case other != c && stats.HodgesLehmann(other.diff) < 0: // the other cluster still has a net decrease
				other.others = append(other.others, c.others...)
				other.also = append(append(other.also, c.rose), c.also...)
				other.diff.add(c.diff)
				for _, m := range slices.Concat(c.others, c.also, []*function{c.rose}) {
					in[m.id] = other
				}
				all = slices.DeleteFunc(all, func(x *cluster) bool { return x == c })
				c = other
			}
		}
	}
	return all
}

// cheaperNeighbours returns the functions whose flat cost fell and that call f, are called by f or were replaced by f.
// The function with the largest decrease comes first.
func (a *attributor) cheaperNeighbours(f *function) (list []*function) {
	for id, g := range a.functions {
		if id == f.id {
			continue
		}
		isNeighbour := f.callers[id] || f.callees[id] || a.replaced(g, f)
		if !isNeighbour {
			continue
		}
		if stats.SignFlip(minus(g.flat[0], g.flat[1]), a.seed) <= neighbourP {
			list = append(list, g)
		}
	}
	return sortDescending(list, func(g *function) float64 { return -g.flat.rise().mean() })
}

// replaced reports whether function g may have been renamed to f. For a rename, g must exist only in the base commit
// and f only in the head commit. The two functions must also share a caller or have the same unqualified name.
func (a *attributor) replaced(g, f *function) bool {
	if g.cum[1].mean() > 0 || f.cum[0].mean() > 0 {
		return false
	}
	last := func(of *function) string { name := a.names[of.id]; return name[strings.LastIndexAny(name, "./")+1:] }
	if last(g) == last(f) || len(g.callers)+len(f.callers) == 0 {
		return true
	}
	for id := range g.callers {
		if f.callers[id] {
			return true
		}
	}
	return false
}
