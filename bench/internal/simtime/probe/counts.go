package main

import (
	"fmt"
	"maps"
	"slices"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
)

// traffic counts the writes to a network.
type traffic struct{ operations, bytes int }

func (t *traffic) add(bytes int) { t.operations, t.bytes = t.operations+1, t.bytes+bytes }

// quantity is a measured statistic of work. Its parts may be asked for only after the simulation.
type quantity struct {
	statistic string
	parts     func() map[string]float64
	byStack   bool // the parts have the names of stacks, which change with any caller
}

func known(statistic string, parts map[string]float64) quantity {
	return quantity{statistic: statistic, parts: func() map[string]float64 { return parts }}
}

// nodeStatistics lists what is counted for each node.
var nodeStatistics = []struct {
	name string
	read func(*node) int
}{
	{wire.Messages, func(n *node) int { return n.sent.operations }},
	{wire.SentBytes, func(n *node) int { return n.sent.bytes }},
}

// workOf returns the work of all nodes during a part of a workload.
func (r *run) workOf(part func()) (list []quantity) {
	counts := make([][nodesMax]int, len(nodeStatistics))
	read := func() {
		for i, s := range nodeStatistics {
			for id, n := range r.nodes {
				counts[i][id] = s.read(n) - counts[i][id]
			}
		}
	}
	read()
	since, diskWork := r.meter.Watch(), r.diskCalls.Watch()
	part()
	read()
	done := since()
	list = []quantity{{statistic: wire.Statements, parts: done.Statements.ByFunction},
		{statistic: wire.Allocations, parts: done.Objects.ByFunction},
		{statistic: wire.AllocatedBytes, parts: done.Bytes.ByFunction}}
	for i, s := range nodeStatistics {
		list = append(list, byNode(s.name, counts[i]))
	}
	return append(list, diskQuantities(diskWork())...)
}

func byNode(statistic string, counts [nodesMax]int) quantity {
	return quantity{statistic: statistic, parts: func() map[string]float64 {
		parts := map[string]float64{}
		for id, n := range counts {
			parts[fmt.Sprint("node ", id+1)] = float64(n)
		}
		return parts
	}}
}

// held measures what all nodes hold. Nothing may be simulated after the last measurement.
func (r *run) held(last bool) []quantity {
	var files, space [nodesMax]int
	for id, n := range r.nodes {
		files[id], space[id] = n.disk.OpenFiles(), n.usedSpace()
	}
	goroutines := work.Goroutines()
	objects, bytes := r.meter.Live(last)
	list := []quantity{byNode(wire.OpenFiles, files), byNode(wire.DiskSpace, space),
		{statistic: wire.Goroutines, parts: goroutines}, {statistic: wire.Heap, parts: bytes.ByFunction}}
	if r.countsObjects {
		list = append(list, quantity{statistic: wire.Objects, parts: objects.ByFunction})
	}
	return list
}

// count reports the work of a part of a workload, which returns its number of operations.
func (r *run) count(name string, regularity wire.Regularity, part func() int) {
	var operations int
	list := r.workOf(func() { operations = part() })
	r.report(name, regularity, operations, list...)
}

func (r *run) report(name string, regularity wire.Regularity, operations int, list ...quantity) {
	r.counts = append(r.counts, func() (figures []wire.Figure) {
		for _, q := range list {
			t := wire.ThresholdOf(q.statistic, regularity, operations)
			f := workFigure(name, q.statistic, q.parts(), float64(operations), t)
			if regularity == wire.Irregular && !q.byStack {
				f = withLargest(f)
			}
			figures = append(figures, f)
		}
		return figures
	})
}

func workFigure(name, statistic string, parts map[string]float64, divisor float64, t wire.Threshold) wire.Figure {
	f := wire.Figure{Operation: name, Statistic: statistic, Value: total(parts) / divisor, Threshold: t, Coarse: true,
		Parts: parts}
	for name := range parts {
		parts[name] /= divisor
	}
	return f
}

func withLargest(f wire.Figure) wire.Figure {
	f.Largest = maps.Clone(f.Parts)
	maps.DeleteFunc(f.Largest, func(_ string, n float64) bool { return n < wire.LargestShare*(f.Value+f.Slack) })
	return f
}

// total is exact in any order, because the parts are whole numbers.
func total(parts map[string]float64) (sum float64) {
	for _, n := range parts {
		sum += n
	}
	return sum
}

// cheapest returns the statements of the call that has run the fewest. Timers add their work to the other calls.
func cheapest(calls []work.Amounts) quantity {
	return quantity{statistic: wire.Statements, parts: slices.MinFunc(calls, work.Amounts.Compare).ByFunction}
}

// reportGrowth reports how much more work the larger size of a workload needs. The work at the smaller size is part of
// the slack, so that the noise of a constant cost does not decide.
func (r *run) reportGrowth(name string, small, large quantity) {
	r.counts = append(r.counts, func() []wire.Figure {
		before, growth := small.parts(), large.parts()
		t := wire.ThresholdOf(small.statistic, wire.Grown, 1)
		for name := range growth {
			growth[name] = max(0, growth[name]-before[name])
		}
		if !slices.Contains(wire.Held, small.statistic) {
			t.Slack += total(before)
		}
		f := workFigure(name, small.statistic+wire.Growth, growth, 1, t)
		if small.byStack {
			f.Value = max(0, total(large.parts())-total(before))
			return []wire.Figure{f}
		}
		return []wire.Figure{withLargest(f)}
	})
}

// reportScaling reports the statements of a call at the larger size, and the part of its work that grows with the size.
// For each function, that part is its cheapest round at the larger size less its dearest round at the smaller size. Its
// statements count only if it runs in every round. The constant work and the work of timers drop out, so even a short
// scan shows.
func (r *run) reportScaling(name string, items int, small, large callWork) {
	figure := func(statistic string, small, large []work.Amounts) wire.Figure {
		always, before := extremes(small)
		scaling, _ := extremes(large)
		for function, least := range scaling {
			scaling[function] = max(0, least-before[function])
			if always[function] == 0 && statistic == wire.Statements {
				delete(scaling, function)
			}
		}
		t := wire.ScalingThreshold(statistic, items, total(always))
		return workFigure(name, statistic+wire.Growth, scaling, 1, t)
	}
	r.counts = append(r.counts, func() []wire.Figure {
		more := max(0, slices.Min(large.sentBytes)-slices.Max(small.sentBytes))
		sent := map[string]float64{"all nodes": float64(more)}
		least, _ := extremes(large.statements)
		return []wire.Figure{workFigure(name, wire.Statements, least, 1, wire.GrownCallThreshold),
			figure(wire.Statements, small.statements, large.statements),
			figure(wire.AllocatedBytes, small.allocatedBytes, large.allocatedBytes),
			workFigure(name, wire.SentBytes+wire.Growth, sent, 1, wire.ScalingThreshold(wire.SentBytes, items, 0))}
	})
}

// extremes returns each function's work in its cheapest round and in its dearest round.
func extremes(rounds []work.Amounts) (least, most map[string]float64) {
	least = rounds[0].ByFunction()
	most = maps.Clone(least)
	for _, round := range rounds[1:] {
		amounts := round.ByFunction()
		for function, amount := range amounts {
			most[function] = max(most[function], amount)
		}
		for function := range least {
			least[function] = min(least[function], amounts[function])
		}
	}
	return least, most
}
