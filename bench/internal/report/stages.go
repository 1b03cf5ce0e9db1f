package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/internal/stages"
)

// cohort is a range of the records, which are ranked by their latency from 0 to 1.
type cohort struct {
	name     string
	from, to float64
}

var cohorts = []cohort{{"fastest 50 %", 0, 0.5}, {"all", 0, 1}, {"slowest 1 %", 0.99, 1}}

// share returns the fraction of the cohort that consists of the n records after the fastest skipped records.
func (c cohort) share(skipped, n, total int64) float64 {
	from, to := float64(skipped)/float64(total), float64(skipped+n)/float64(total)
	return max(0, min(to, c.to)-max(from, c.from)) / (c.to - c.from)
}

// clientMean returns the cohort's mean response time in ms.
func (c cohort) clientMean(p *pool) (ms float64) {
	skipped, total := int64(0), p.records()
	for i, bound := range p.bounds {
		n := -skipped
		for _, run := range p.runs {
			n += run[min(i, len(run)-1)]
		}
		ms += c.share(skipped, n, total) * float64(bound) / 1e6
		skipped += n
	}
	return ms
}

// stageSplit is the mean response time of a cohort, and its parts.
type stageSplit struct {
	name     string
	parts    [stages.Count + 1]float64 // ms in each stage, and then the remainder
	client   float64                   // ms; the sum of the parts
	requests float64                   // the number of samples behind the stages
}

// stageParts names the elements of stageSplit.parts.
var stageParts = [stages.Count + 1]string{"queue", "WAL", "sync", "replication", "response", "remainder"}

var stageAbout = map[string]string{
	"queue":       "from reading the request until its batches are submitted to the WAL",
	"WAL":         "waiting for the flusher, and writing",
	"sync":        "the leader's fdatasync",
	"replication": "the wait for the commit that is left after the leader's sync",
	"response":    "waiting for earlier responses, and writing to the socket",
	"remainder":   "the client's time minus the broker's stages: batching, queues in the client, and the network",
	"client":      "the response time that the client measured",
	"samples":     "the sampled requests behind the row; a row with few samples is only a hint",
}

// split divides the cohort's response time. The bands are sorted, fastest first. A band on the cohort's edge counts in
// proportion.
func (c cohort) split(bands []record.StageBand, client *pool) stageSplit {
	out := stageSplit{name: c.name, client: c.clientMean(client)}
	out.parts[stages.Count] = out.client
	var skipped, total int64
	for _, b := range bands {
		total += b.Records
	}
	for _, b := range bands {
		share := c.share(skipped, b.Records, total)
		skipped += b.Records
		out.requests += share * (c.to - c.from) * float64(total) / float64(b.Records) * float64(b.Requests)
		for s := range stages.Count {
			ms := share * float64(b.MeanNS[s.String()]) / 1e6
			out.parts[s] += ms
			out.parts[stages.Count] -= ms
		}
	}
	return out
}

// readSplits returns the split of each cohort over a configuration's valid repetitions. It returns nil if the result
// lacks the stages or the histograms.
func readSplits(dir string, arm *record.Arm) (list []stageSplit, err error) {
	var bands []record.StageBand
	for _, rep := range arm.Repetitions {
		if rep.Status == record.OK {
			bands = append(bands, rep.Stages...)
		}
	}
	if len(bands) == 0 {
		return nil, nil
	}
	client, err := readPool(dir, arm)
	if err != nil || len(client.runs) == 0 {
		return nil, err
	}
	inBroker := func(b record.StageBand) (sum int64) {
		for _, ns := range b.MeanNS {
			sum += ns
		}
		return sum
	}
	slices.SortStableFunc(bands, func(a, b record.StageBand) int { return cmp.Compare(inBroker(a), inBroker(b)) })
	for _, c := range cohorts {
		list = append(list, c.split(bands, client))
	}
	return list, nil
}

// stages shows where the records of a benchmark suite spent their response time.
func (p *page) stages() (section, error) {
	s := section{ID: "stages", Title: "Where the time went", Words: []string{fmt.Sprintf(
		"The brokers time one Produce request in %d. The brokers and the client each rank the records by their own "+
			"times, so the remainder is an estimate, and can be negative.", stages.OneIn)}}
	table := draw.Table{Head: slices.Concat([]string{"mean, ms"}, stageParts[:], []string{"client", "samples"}),
		About: stageAbout}
	for i := range p.Run.Arms {
		splits, err := readSplits(p.dir, &p.Run.Arms[i])
		if err != nil {
			return s, err
		}
		load := conclusion.ArmTitle(p.Run.Arms[i].Name)
		chart := draw.Stack{Title: "Response time by stage, " + load, Label: "% of the response time",
			Parts: stageParts[:], Text: "Each bar splits the mean response time of its records, in ms."}
		for _, x := range splits {
			chart.Bars = append(chart.Bars,
				draw.Bar{Name: x.name, Note: draw.Short(x.client) + " ms", Values: x.parts[:]})
			row := []string{load + ", " + x.name}
			for _, ms := range append(x.parts[:], x.client) {
				row = append(row, fmt.Sprintf("%.2f", ms))
			}
			table.Rows = append(table.Rows, append(row, fmt.Sprintf("%.0f", max(1, math.Round(x.requests)))))
		}
		if len(splits) > 0 {
			s.Figures = append(s.Figures, chart.Figure())
		}
	}
	s.table(table)
	return s, nil
}
