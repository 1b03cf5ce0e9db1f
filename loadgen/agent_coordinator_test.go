package loadgen

import (
	"bytes"
	"context"
	"encoding/gob"
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/timeline"
)

// Fifty agents with very different latencies send their histograms. The merged percentiles are within 1 % of the
// percentiles of all samples together.
func TestMergedPercentiles(t *testing.T) {
	rng, tl, rec := rand.New(rand.NewPCG(1, 2)), newTally(), newRecorder(seriesResponse)
	var pooled []int64
	var scratch histograms
	for agent := range 50 {
		for range 200 + 100*agent {
			ns := int64(math.Exp(rng.NormFloat64()) * 2e5 * float64(1+agent*agent))
			rec.active.record(seriesResponse, ns)
			pooled = append(pooled, ns)
		}
		var wire bytes.Buffer
		var received sample
		err := errors.Join(gob.NewEncoder(&wire).Encode(gather([]*recorder{rec}, &scratch)),
			gob.NewDecoder(&wire).Decode(&received))
		if _, mergeErr := tl.merge(&received); err != nil || mergeErr != nil {
			t.Fatal(err, mergeErr)
		}
	}
	slices.Sort(pooled)
	q := QuantilesOf(tl.total[seriesResponse])
	for share, got := range map[float64]int64{0.5: q.P50, 0.9: q.P90, 0.99: q.P99, 0.999: q.P999, 1: q.Max} {
		near(t, "a merged percentile", got, float64(pooled[int(share*float64(len(pooled)))-1]), 0.01)
	}
}

// A spooled history keeps nothing in memory during the run, and gives back every interval and histogram afterwards.
func TestSpooledHistory(t *testing.T) {
	tl, rec := newTally(), newRecorder(seriesDelay, seriesE2E)
	if err := tl.spool(false); err != nil {
		t.Fatal(err)
	}
	rec.active.record(seriesDelay, 1e6)
	rec.active.record(seriesE2E, 5e6)
	iv, err := tl.merge(gather([]*recorder{rec}, new(histograms)))
	if err != nil {
		t.Fatal(err)
	}
	for iv.Sent = range int64(3600) {
		tl.add(iv)
	}
	if len(tl.intervals)+len(tl.overflow) > 0 {
		t.Errorf("%d intervals are in memory", len(tl.intervals)+len(tl.overflow))
	}
	if err := tl.restore(); err != nil || len(tl.intervals) != 3600 {
		t.Fatalf("%d intervals, %v", len(tl.intervals), err)
	}
	last := &tl.intervals[3599]
	h, err := last.histogram(seriesE2E)
	if none, _ := last.histogram(seriesResponse); err != nil || none != nil || last.Sent != 3599 {
		t.Fatalf("%+v, %v", last, err)
	}
	near(t, "the last e2e latency", h.Max(), 5e6, 0.01)
}

// An agent's clock starts hours off and drifts, and the network's delays are random and unequal. The corrected clock
// stays within the reported error, and that error is close to the fastest round trip.
func TestAgentClock(t *testing.T) {
	rng, begun := rand.New(rand.NewPCG(3, 4)), time.Unix(1e9, 0)
	var c agentClock
	var shift, worst int64
	offsetAt := func(now int64) int64 { return int64(3*time.Hour) + now/10_000 + shift } // a drift of 100 ppm
	now := int64(1)
	for n := range 20_000 {
		out, back := int64(1e5+rng.ExpFloat64()*3e5), int64(1e5+rng.ExpFloat64()*5e4)
		if n == firstPings {
			c.begin()
		} else if n > firstPings {
			worst = max(worst, offsetAt(now), -offsetAt(now))
		}
		reply := pong{now + out + offsetAt(now+out), begun.Add(time.Duration(now+out) - 7*time.Hour)}
		shift += c.observe(now, reply, now+out+back, begun.Add(time.Duration(now+out+back)))
		if now += out + back; n >= firstPings {
			now += int64(pingEvery)
		}
	}
	wall, bound := c.result()
	if worst > bound || bound > 3e6 || (wall+7*time.Hour).Abs() > time.Millisecond {
		t.Errorf("the clock was up to %d ns off, the reported bound is %d ns, the wall offset %v", worst, bound, wall)
	}
}

// Each side gives up on a peer whose connection stays open but silent.
func TestSilentPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		ctx, abort := context.WithCancel(t.Context())
		defer abort()
		c := newCrew(newSession(Config{Agents: []Agent{{"frozen", near}}}), abort)
		<-ctx.Done()
		c.close()
		if err := c.failure(); !errors.Is(err, ErrAgent) ||
			!strings.Contains(err.Error(), "frozen: nothing was received") {
			t.Error(err)
		}

		near, far = net.Pipe()
		defer near.Close()
		go func() { _ = gob.NewEncoder(near).Encode(struct{ Body any }{pingStep{}}) }()
		if err := ServeAgent(t.Context(), far, nil); err == nil ||
			!strings.Contains(err.Error(), "lost the coordinator") {
			t.Error(err)
		}
	})
}

// A backlog that the consumers cannot drain ends the window, and is reported as not drained.
func TestBacklogThatNeverDrains(t *testing.T) {
	b := &backlog{cfg: &Config{Backlog: 1e6, BacklogDrain: 1, Duration: time.Hour, DrainTimeout: 5 * time.Second}}
	var last steerStep
	var paused int
	for second := range int64(30) {
		acked := 4000 * second
		if last = b.next(second*1e9, acked, &counts{Acked: acked, Bytes: 100 * acked}); last.Paused {
			paused++
		}
	}
	if paused != 3 || b.report.Drained || b.report.Records != 12_000 || last.End != 14e9 {
		t.Errorf("paused for %d s, %+v, %+v", paused, b.report, last)
	}
}

// Rejected records are not reported as the cluster's speed limit.
func TestRejectionIsNoSaturation(t *testing.T) {
	e := evidence{mode: "saturating", sent: 1000, rejected: 990, tooLarge: true, ioShare: 0.9}
	if b, why := e.bottleneck(); b != BottleneckGenerator || !strings.Contains(why, "--batch-bytes") {
		t.Errorf("%s (%s)", b, why)
	}
}

func TestProgressShowsNoUnmeasuredLatency(t *testing.T) {
	var out bytes.Buffer
	report, _ := NewProgress(&out, false)
	p := Progress{Phase: "warmup", Rate: 100}
	report(p)
	if !strings.Contains(out.String(), `"response_p99_ns":null`) || strings.Contains(p.line(), "p99") {
		t.Errorf("%s%s", &out, p.line())
	}
}

// A producer that has not heard from a partition since its leader left waits for that leader, not for its successors.
func TestStallBelongsToTheLastKnownLeader(t *testing.T) {
	e := newEvents(newClock())
	e.follow(client.NewLayout([]string{"t"}, []int{1}), []int32{3})
	for epoch, leader := range []int32{1, 2} {
		e.noteLeaders([]client.State{{Leaders: []int32{leader}, Epochs: []int32{int32(epoch)}}}, int64(10+10*epoch))
	}
	for known, want := range map[time.Duration]int32{5: 3, 15: 1, 25: 2} {
		e.log.Take()
		e.add([]timeline.Entry{{Event: Event{Kind: timeline.Stall, From: 30, To: 40}, OfLeader: true, Known: known}}, 0)
		if got, _ := e.result(0); got[0].Broker != want {
			t.Errorf("last heard at %d: broker %d, want %d", known, got[0].Broker, want)
		}
	}
}
