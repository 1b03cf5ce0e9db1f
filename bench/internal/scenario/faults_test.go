package scenario

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/limiteddisk"
	"dyno/bench/internal/process"
	"dyno/internal/memnet"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
)

func TestFaultLeaders(t *testing.T) {
	r := roles{controller: 1, victim: 2, third: 0}
	for leaders, want := range map[Leaders][3]int{AllLead: {2, 2, 2}, VictimFollows: {3, 3, 0},
		ThirdLeadsOnly: {6, 0, 0}} {
		var led [3]int
		for p := range FaultPartitions {
			replicas := leaders.replicas(r, p)
			led[replicas[0]-1]++
			if slices.Sort(replicas); !slices.Equal(replicas, []int32{1, 2, 3}) {
				t.Errorf("leaders %d: partition %d has the replicas %v", leaders, p, replicas)
			}
		}
		if led != want {
			t.Errorf("leaders %d: the nodes lead %v partitions, want %v", leaders, led, want)
		}
	}
}

// The manual states these figures. A low limit must not become 0, which would lift the limit.
func TestFaultSlowdown(t *testing.T) {
	got := []string{SlowDisk(limiteddisk.Cloud).String(), SlowDisk(limiteddisk.Limits{IOPS: 10}).String(),
		SlowLink.String()}
	if want := []string{"6.25MB/s,150iops,40ms", "1iops", "6.25MB/s,20ms"}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The load sends a record every 10 ms, and the quiet latency is 5 ms. The fault lasts from second 10 to second 55.
func TestFaultFigures(t *testing.T) {
	const s, ms = 1e9, 1e6
	slow := func(from, to int64) func(int64) int64 {
		return func(sent int64) int64 {
			if from <= sent && sent < to {
				return 100 * ms
			}
			return 5 * ms
		}
	}
	for name, c := range map[string]struct {
		wait     func(sent int64) int64
		unacked  int
		catching int64
		want     map[string]float64
	}{
		"no effect": {wait: slow(0, 0), want: map[string]float64{"p99_of_quiet": 1, "first_of_quiet": 1,
			"late_of_quiet": 1, "adapted": 0, "outage": 10 * ms, "recovery": 3 * s, "quiet_p99": 5 * ms}},
		"a short start": {wait: slow(10*s, 10.2*s),
			want: map[string]float64{"p99_of_quiet": 1, "first_of_quiet": 20}},
		"records in flight": {wait: slow(9.8*s, 10*s), want: map[string]float64{"quiet_p99": 5 * ms}},
		"adapts in time": {wait: slow(10*s, 40*s),
			want: map[string]float64{"p99_of_quiet": 20, "late_of_quiet": 1, "adapted": 30 * s}},
		"adapts late":  {wait: slow(10*s, 41*s), want: map[string]float64{"late_of_quiet": 20, "adapted": 31 * s}},
		"never adapts": {wait: slow(10*s, 55*s), want: map[string]float64{"adapted": 45 * s}},
		"an outage that outlasts the fault": {wait: func(sent int64) int64 {
			if sent < 10*s {
				return 5 * ms
			}
			return max(5*ms, 57*s-sent)
		}, want: map[string]float64{"outage": 47 * s, "quiet_p99": 5 * ms, "adapted": 45 * s}},
		"unacknowledged records": {wait: slow(0, 0), unacked: 100, want: map[string]float64{"fault_p99": 60 * s}},
		"a calm catch-up": {wait: slow(10*s, 56*s), catching: 56 * s,
			want: map[string]float64{"p99_of_quiet": 1}},
		"a rough catch-up": {wait: slow(57*s, 58*s), catching: 56 * s,
			want: map[string]float64{"p99_of_quiet": 20}},
	} {
		var report lab.SteadyReport
		for sent := int64(0); sent < 61*s; sent += 10 * ms {
			report.Acks = append(report.Acks, lab.Ack{Sent: sent, At: sent + c.wait(sent)})
		}
		slices.SortStableFunc(report.Acks, func(a, b lab.Ack) int { return int(a.At - b.At) })
		line, got := lab.NewTimeline(1), map[string]float64{}
		raw, _ := json.Marshal(report)
		if _, err := line.Hear(raw); err != nil {
			t.Fatal(err)
		}
		times := phases{quiet: 0.5 * s, begun: 10 * s, ended: 55 * s, catching: c.catching, recovered: 58 * s,
			over: 60 * s}
		series := times.figures(line, c.unacked, got)
		for figure, want := range c.want {
			if value, ok := got[figure]; !ok || value != want {
				t.Errorf("%s: %s is %v, want %v", name, figure, value, want)
			}
		}
		if first := int(got[conclusion.ValueQuietTime] / s); len(series) != 59 || series[first-2] != 5*ms ||
			series[first] < min(float64(c.wait(10*s)), s) {
			t.Errorf("%s: the fault does not begin at index %d of %v", name, first, series)
		}
	}
}

// New clients count as accepted only once no later client fails, whichever node that client asks.
func TestFaultRefusal(t *testing.T) {
	const length = 50 * time.Second
	for name, c := range map[string]struct {
		hangs func(at time.Duration, seed int) bool
		want  time.Duration
	}{
		"never":    {func(time.Duration, int) bool { return false }, 0},
		"at first": {func(at time.Duration, _ int) bool { return at < 3*time.Second }, 3 * time.Second},
		"for a while later": {func(at time.Duration, _ int) bool { return at > 9*time.Second && at < 12*time.Second },
			12 * time.Second},
		"one node, to the end": {func(_ time.Duration, seed int) bool { return seed == 1 }, length},
	} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			got := refusal(t.Context(), length, 3, func(ctx context.Context, seed int) error {
				if c.hangs(time.Since(begun), seed) {
					<-ctx.Done()
				}
				return ctx.Err()
			})
			if got != c.want || time.Since(begun) > length {
				t.Errorf("%s: got %v after %v, want %v", name, got, time.Since(begun), c.want)
			}
		})
	}
}

// A probe that succeeds on a retry does not prove that the cluster accepted clients when the probe began.
func TestFaultRefusalLastsUntilARetrySucceeds(t *testing.T) {
	for _, until := range []time.Duration{1200 * time.Millisecond, 11900 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			begun := time.Now()
			got := refusal(t.Context(), time.Minute, 3, func(ctx context.Context, _ int) error {
				select {
				case <-time.After(until - time.Since(begun)):
				case <-ctx.Done():
				}
				return ctx.Err()
			})
			if got != until {
				t.Errorf("got %v, want %v", got, until)
			}
		})
	}
}

func TestFaultProbesAreVerified(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var network memnet.Network
		cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.Ports(9092), kfake.ListenFn(network.ListenOn),
			kfake.SeedTopics(FaultPartitions, "probes"))
		if err != nil {
			t.Fatal(err)
		}
		defer cluster.Close()
		seeds := cluster.ListenAddrs()
		p := prober{topic: "probes", connect: func(seeds []string, more ...kgo.Opt) (*kgo.Client, error) {
			return kgo.NewClient(append(more, kgo.SeedBrokers(seeds...), kgo.Dialer(network.DialContext))...)
		}}
		err = errors.Join(p.probe(t.Context(), seeds[0]), p.probe(t.Context(), seeds[0]), p.verify(t.Context(), seeds))
		if err != nil || len(p.acked) != 2*FaultPartitions {
			t.Fatalf("%d records were acknowledged: %v", len(p.acked), err)
		}
		last := p.acked[len(p.acked)-1]
		for want, claimed := range map[string]kgo.Record{
			"could not be read": {Offset: 2, Value: last.Value}, "both acknowledged": {Offset: 0, Value: last.Value},
			"instead of": {Offset: 1, Value: []byte("another")},
		} {
			last.Offset, last.Value = claimed.Offset, claimed.Value
			if err := p.verify(t.Context(), seeds); !errors.Is(err, process.ErrViolation) ||
				!strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a violation with %q", err, want)
			}
		}
	})
}
