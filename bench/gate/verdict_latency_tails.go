package gate

import (
	"fmt"
	"math"

	"dyno/bench/stats"
)

// A stall that hits one run in ten changes neither the median nor the trimmed mean of the runs. Two tests therefore
// look only at what is rare. Both give each block a score that changes its sign if base and head are swapped.
const (
	// These are the shares of Rule.Alpha that the two tests get. Stalls are few, so their test gets the largest share.
	stallShare, pooledShare = 0.5, 0.1

	// A block has a stall if one side waited stallMinMS longer than the other side, and stallFactor times as long.
	stallMinMS, stallFactor = 500, 2
	// For a PASS, head may have one more stall than base for every stallEvery blocks, apart from the noise that the
	// stalls of base suggest.
	stallEvery = 40

	// The p99 of all records is worse if it has grown by pooledFactor. Such a p99 keeps the comparison going. After
	// the last block, it prevents a PASS only from the p-value pooledSuspicion, because one hiccup can cause it.
	pooledFactor, pooledSuspicion = 1.5, 0.3
)

// Histogram counts response times in buckets. Bucket i ends at 1.1^i microseconds.
type Histogram struct {
	First  int     `json:"first"` // the bucket that Counts[0] stands for
	Counts []int64 `json:"counts"`
}

const bucketGrowth = 1.1

// Add counts a response time, in nanoseconds, the given number of times.
func (h *Histogram) Add(ns, count int64) {
	h.addBucket(int(math.Ceil(math.Log(max(1, float64(ns)/1e3))/math.Log(bucketGrowth))), count)
}

func (h *Histogram) addBucket(bucket int, count int64) {
	switch {
	case count == 0:
		return
	case len(h.Counts) == 0:
		h.First = bucket
	case bucket < h.First:
		h.First, h.Counts = bucket, append(make([]int64, h.First-bucket), h.Counts...)
	}
	for h.First+len(h.Counts) <= bucket {
		h.Counts = append(h.Counts, 0)
	}
	h.Counts[bucket-h.First] += count
}

func (h *Histogram) merge(other Histogram) {
	for i, count := range other.Counts {
		h.addBucket(other.First+i, count)
	}
}

// from returns the number of response times in the given bucket and above.
func (h *Histogram) from(bucket int) (n float64) {
	for _, count := range h.Counts[max(0, min(bucket-h.First, len(h.Counts))):] {
		n += float64(count)
	}
	return n
}

// p99 returns the bucket that holds the 99th percentile.
func (h *Histogram) p99() int {
	left := 0.99 * h.from(0)
	for i, count := range h.Counts {
		left -= float64(count)
		if left <= 0 {
			return h.First + i
		}
	}
	return 0
}

// Tails holds the findings about rare slow responses. A verdict is PASS, FAIL or INCONCLUSIVE.
type Tails struct {
	Base   Tail    `json:"base"`
	Head   Tail    `json:"head"`
	Pooled Verdict `json:"pooled,omitempty"` // on the p99 of all records; empty if the runs have no response times
	Stalls Verdict `json:"stalls"`
}

// Tail describes the slowest responses of one side.
type Tail struct {
	P99MS     float64 `json:"p99_ms,omitempty"` // of all records of all runs, with an error of up to 5 %
	Stalls    int     `json:"stalls"`           // blocks in which only this side stalled
	LongestMS float64 `json:"longest_ms"`
}

// Text states the findings that have the given verdict, or all findings if the verdict is empty.
func (t *Tails) Text(v Verdict) string {
	if t == nil {
		return ""
	}
	var parts []string
	if t.Pooled != "" && (v == "" || t.Pooled == v) {
		parts = append(parts, fmt.Sprintf("p99 of all records %s to %s", msText(t.Base.P99MS), msText(t.Head.P99MS)))
	}
	if v == "" || t.Stalls == v {
		parts = append(parts, fmt.Sprintf("stalls %d to %d (longest wait %s to %s)", t.Base.Stalls, t.Head.Stalls,
			msText(t.Base.LongestMS), msText(t.Head.LongestMS)))
	}
	return joined(parts)
}

func msText(ms float64) string {
	if ms < 10 {
		return fmt.Sprintf("%.2g ms", ms)
	}
	return fmt.Sprintf("%.0f ms", ms)
}

// tailTests holds the state of both tests. Its arrays are indexed by side.
type tailTests struct {
	sides          [2]Tail
	responses      [2]Histogram
	both           Histogram
	pooled, stalls stats.Bet
	stallSizes     []float64
}

func (t *tailTests) add(b *Block) {
	var longest [2]float64
	var responses [2]Histogram
	for i, run := range b.Runs {
		side := b.side(i)
		longest[side] = max(longest[side], run.LongestMS)
		t.sides[side].LongestMS = max(t.sides[side].LongestMS, run.LongestMS)
		for _, h := range []*Histogram{&responses[side], &t.responses[side], &t.both} {
			h.merge(run.Responses)
		}
	}
	// Compare the shares of the block's records that are among the slowest 1 % of all records so far. The constant
	// gives little weight to a block with few such records.
	base, head := &responses[0], &responses[1]
	if base.from(0) > 0 && head.from(0) > 0 {
		slow := t.both.p99()
		baseShare, headShare := base.from(slow)/base.from(0), head.from(slow)/head.from(0)
		t.pooled.Add((headShare - baseShare) / (headShare + baseShare + 0.005))
	}
	// A stall has less weight if it is short for a stall, so that a hiccup of the machine does not cancel a freeze.
	for side, sign := range []float64{-1, 1} {
		if size := longest[side]; size >= max(longest[1-side]+stallMinMS, stallFactor*longest[1-side]) {
			t.sides[side].Stalls++
			t.stallSizes = append(t.stallSizes, size)
			t.stalls.Add(sign * 1.5 * size / stats.Median(t.stallSizes))
		}
	}
}

func (t *tailTests) finding(alpha float64, blocks int, last bool) *Tails {
	f := &Tails{Base: t.sides[0], Head: t.sides[1], Stalls: Pass}
	base, head := float64(f.Base.Stalls), float64(f.Head.Stalls)
	switch {
	case t.stalls.P() <= stallShare*alpha:
		f.Stalls = Fail
	case head-base > float64(blocks)/stallEvery+2*math.Sqrt(base):
		f.Stalls = Inconclusive
	}
	if t.responses[0].from(0) == 0 || t.responses[1].from(0) == 0 {
		return f
	}
	for side, tail := range []*Tail{&f.Base, &f.Head} {
		tail.P99MS = math.Pow(bucketGrowth, float64(t.responses[side].p99())-0.5) / 1e3
	}
	switch p := t.pooled.P(); {
	case f.Head.P99MS < pooledFactor*f.Base.P99MS || last && p > pooledSuspicion:
		f.Pooled = Pass
	case p <= pooledShare*alpha:
		f.Pooled = Fail
	default:
		f.Pooled = Inconclusive
	}
	return f
}
