package simtime

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dyno/bench/internal/simtime/probe/wire"
)

// causesMax is how many waits or functions a note names.
const causesMax = 3

// stackMax is how many functions of a stack a note shows.
const stackMax = 3

// shortStack joins the first functions of a stack. The last of them gives way to a changed function from further out.
func (w *workload) shortStack(stack []string) string {
	short := slices.Clone(stack[:min(len(stack), stackMax)])
	if changed := w.changedIn(stack); len(changed) > 0 && !slices.Contains(short, changed[0]) {
		short[len(short)-1] = changed[0]
	}
	return strings.Join(short, wire.From)
}

// stackOf splits the name of a part of a figure, such as "a sync in f, from g", into "a sync in " and the functions.
func stackOf(part string) (kind string, stack []string) {
	stack = strings.Split(part, wire.From)
	if before, function, ok := strings.Cut(stack[0], " in "); ok {
		kind, stack[0] = before+" in ", function
	}
	return kind, stack
}

// growthOf returns how much each part of a figure has grown. It merges the parts whose short stacks are equal. For the
// largest call, a part has grown by what it exceeds the base's largest call.
func (w *workload) growthOf(base, head wire.Figure) map[string]float64 {
	growth := map[string]float64{}
	largest := head.Statistic == wire.LargestTransfer || head.Statistic == wire.LargestFree
	for _, part := range slices.Sorted(maps.Keys(head.Parts)) {
		name := w.shortName(part)
		if largest {
			growth[name] = max(growth[name], head.Parts[part]-base.Value)
		} else {
			growth[name] += head.Parts[part]
		}
	}
	for _, part := range slices.Sorted(maps.Keys(base.Parts)) {
		if !largest {
			growth[w.shortName(part)] -= base.Parts[part]
		}
	}
	return growth
}

func (w *workload) shortName(part string) string {
	kind, stack := stackOf(part)
	return kind + w.shortStack(stack)
}

// growthIn sums the growth of the parts whose stacks have the function.
func growthIn(growth map[string]float64, function string) (sum float64) {
	for _, part := range slices.Sorted(maps.Keys(growth)) {
		if _, stack := stackOf(part); slices.Contains(stack, function) {
			sum += growth[part]
		}
	}
	return sum
}

// causes names what has grown most. It omits what has grown less than a quarter as much as the first, but a changed
// function comes first unless it has hardly grown. A constant or a condition can cause work and waits elsewhere, so the
// note ends with the other changed functions that have run.
func (w *workload) causes(m *metric, growth map[string]float64) string {
	names := slices.Sorted(maps.Keys(growth))
	slices.SortStableFunc(names, func(a, b string) int { return cmp.Compare(growth[b], growth[a]) })
	var changed, others []string
	for _, name := range names {
		_, stack := stackOf(name)
		if most := max(0, growth[names[0]]); len(w.changedIn(stack)) > 0 && growth[name] > most/50 {
			changed = append(changed, name)
		} else if growth[name] > most/4 {
			others = append(others, name)
		}
	}
	named, unnamed := slices.Concat(changed, others), maps.Clone(w.reached)
	if len(changed) >= causesMax && len(others) > 0 && others[0] == names[0] { // the largest cause must have a place
		named[causesMax-1] = names[0]
	}
	var parts []string
	for _, name := range named[:min(causesMax, len(named))] {
		kind, stack := stackOf(name)
		for i, function := range stack {
			if w.reached[function] {
				delete(unnamed, function)
				stack[i] = "the changed " + function
			}
		}
		place := kind + strings.Join(stack, wire.From)
		if m.isTime() {
			parts = append(parts, fmt.Sprintf("%.2f ms more for %s", growth[name], place))
		} else {
			parts = append(parts, fmt.Sprintf("%s more in %s", formatAmount(growth[name]), place))
		}
	}
	if len(unnamed) > 0 {
		parts = append(parts, "changed functions that ran: "+listOf(slices.Sorted(maps.Keys(unnamed)), 2*causesMax))
	}
	if mix := wire.FindMix(w.name); mix != nil {
		parts = append(parts, "the workload has "+mix.String())
	}
	return strings.Join(parts, "; ")
}

func formatAmount(x float64) string {
	if x < 100 {
		return fmt.Sprintf("%.2f", x)
	}
	return fmt.Sprintf("%.0f", x)
}

// listOf joins at most limit names.
func listOf(names []string, limit int) string {
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:limit], ", "), len(names)-limit)
	}
	return strings.Join(names, ", ")
}
