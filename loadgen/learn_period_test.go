package loadgen_test

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/loadgen"
)

// steady is even traffic to topic t, some of whose timestamps are wrong.
type steady struct {
	records, partitions int
	gap, age, last      time.Duration         // age is that of the last record
	wrong               map[int]time.Duration // the distance of a record's timestamp from the present
}

// check learns the traffic, and checks that the wrong timestamps change neither the rate nor the weights.
func (s steady) check(l *learnLab) {
	l.Logf("%+v", s)
	now := time.Now()
	l.fill(l.client(), s.records, func(i int, r *kgo.Record) {
		r.Partition, r.Timestamp = int32(i%s.partitions), now.Add(-s.age-time.Duration(s.records-1-i)*s.gap)
		if distance, ok := s.wrong[i]; ok {
			r.Timestamp = now.Add(distance)
		}
	})
	summary, err := l.learn(l.Context(), "t", loadgen.LearnOptions{Last: s.last})
	l.must(err)
	cfg := l.workload(l.out)
	l.near("the rate", cfg.Rate, 1/s.gap.Seconds(), 0.05)
	l.near("the busiest share", slices.Max(cfg.Workload.Weights.Partitions[0]), 100/float64(s.partitions), 0.06)
	period := min(s.last, time.Duration(s.records)*s.gap)
	if _, note, ok := strings.Cut(summary, "the timestamps of "); ok {
		var percent float64
		if _, err := fmt.Sscan(note, &percent); err != nil ||
			percent > 110*float64(len(s.wrong))*s.gap.Seconds()/period.Seconds() {
			l.Errorf("the note overstates the disorder: %s", note)
		}
	}
}

func TestLearnIgnoresAFewWrongTimestamps(t *testing.T) {
	type wrong = map[int]time.Duration
	const second, year = time.Second, 365 * 24 * time.Hour
	block := func(from, to int, distance time.Duration) wrong {
		w := wrong{}
		for i := from; i < to; i++ {
			w[i] = distance
		}
		return w
	}
	cases := map[string]steady{
		"the last is ahead":        {600, 1, second / 2, 0, time.Minute, wrong{599: 50 * second}},
		"the last ones are ahead":  {600, 1, second / 2, 0, time.Minute, block(590, 600, 50*second)},
		"an early one is recent":   {300, 1, 22 * second, 0, time.Hour, wrong{2: -30 * time.Minute}},
		"early ones are recent":    {900, 2, 22 * second, 0, time.Hour, block(4, 24, -30*time.Minute)},
		"the first is recent":      {300, 1, second, 0, time.Hour, wrong{0: -time.Minute}},
		"one follows the end":      {600, 2, second, time.Hour, 5 * time.Minute, wrong{400: 0}},
		"a block is old":           {600, 1, second, 0, time.Hour, block(260, 340, -year)},
		"the clock is ahead":       {600, 2, second / 2, -30 * second, time.Minute, nil},
		"one is ahead of that too": {600, 1, second / 2, -30 * second, time.Minute, wrong{599: year}},
	}
	for seed := range uint64(24) {
		rng := rand.New(rand.NewPCG(seed, 1))
		s := steady{records: 800, partitions: 1 + rng.IntN(4), gap: 10 * time.Millisecond << rng.IntN(12),
			wrong: wrong{}}
		whole := time.Duration(s.records) * s.gap
		s.last = whole * time.Duration(3+rng.IntN(12)) / 10
		for range 1 + rng.IntN(4) {
			// An old timestamp at the start of a partition is an idle start, and a past one at its end is in order.
			i, within := 40+rng.IntN(s.records-80), -time.Duration(rng.Int64N(int64(whole)))
			soon := second + time.Duration(rng.Int64N(int64(time.Minute)))
			ahead := []time.Duration{soon, year, 200 * year}[rng.IntN(3)]
			switch rng.IntN(5) {
			case 0:
				s.wrong[i] = within
			case 1:
				s.wrong[i] = -year
			case 2:
				s.wrong[rng.IntN(8)] = within / 2
			case 3:
				s.wrong[s.records-1-rng.IntN(4)] = ahead
			default:
				s.wrong[rng.IntN(s.records)] = ahead
			}
		}
		cases[fmt.Sprint("seed ", seed)] = s
	}
	for name, s := range cases {
		runInLearnLab(t, name, s.check)
	}
}

func TestLearnKeepsAnIdleStart(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.fill(l.client(), 101, func(i int, r *kgo.Record) {
			if i == 0 {
				r.Timestamp = l.start.Add(-2 * time.Hour)
			}
		})
		cfg := l.learnt("t", loadgen.LearnOptions{}, "of the period have no records, and count in the rate")
		if l.near("the rate", cfg.Rate, 100.0/3600, 0.01); cfg.Profile.Curve.Rates[0] != 0 {
			l.Errorf("the curve %v has no idle start", cfg.Profile.Curve.Rates)
		}
	})
}

func TestLearnTimestampsInAnotherUnit(t *testing.T) {
	for name, perSecond := range map[string]int64{"s": 1, "us": 1e6, "ns": 1e9} {
		runInLearnLab(t, name, func(l *learnLab) {
			cl := l.client()
			for i := range int64(50) {
				l.produceAt(cl, (l.start.Unix()+i)*perSecond)
			}
			_, err := l.learn(l.Context(), "t", loadgen.LearnOptions{})
			if !errors.Is(err, loadgen.ErrIncomplete) || !strings.Contains(err.Error(), "not Unix times in milli") {
				l.Errorf("want an unknown rate, got the error %v", err)
			}
			grown := 0.0
			cfg := l.learnt("t", loadgen.LearnOptions{Progress: func(float64, int64) {
				l.produceAt(cl, time.Now().Unix()*perSecond)
				grown++
			}}, "the rate is the growth of the end offsets in 5s")
			l.near("the rate", cfg.Rate, grown/5, 0.01)
		})
	}
}

// produceAt writes a record with any number as its timestamp, which a kgo.Record cannot hold.
func (l *learnLab) produceAt(cl *kgo.Client, timestamp int64) {
	batch := kmsg.RecordBatch{Length: 57, PartitionLeaderEpoch: -1, Magic: 2, FirstTimestamp: timestamp,
		MaxTimestamp: timestamp, ProducerID: -1, ProducerEpoch: -1, FirstSequence: -1, NumRecords: 1,
		Records: []byte{14, 0, 0, 0, 1, 2, 'v', 0}}
	batch.CRC = int32(crc32.Checksum(batch.AppendTo(nil)[21:], crc32.MakeTable(crc32.Castagnoli)))
	req := kmsg.NewPtrProduceRequest()
	req.Acks, req.Topics = -1, []kmsg.ProduceRequestTopic{{Topic: "t", TopicID: l.cluster.TopicInfo("t").TopicID,
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: batch.AppendTo(nil)}}}}
	resp, err := req.RequestWith(l.Context(), cl)
	l.must(err)
	l.must(kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode))
}

// fromLookup returns a function that is true from the nth search by timestamp on.
func (l *learnLab) fromLookup(n int, first func()) func(kmsg.Request) bool {
	l.cluster.ControlKey(int16(kmsg.ListOffsets), func(r kmsg.Request) (kmsg.Response, error, bool) {
		if r.(*kmsg.ListOffsetsRequest).Topics[0].Partitions[0].Timestamp >= 0 {
			if n--; n == 0 {
				first()
			}
		}
		return nil, nil, false
	})
	return func(kmsg.Request) bool { return n <= 0 }
}

// A fault begins at each search by timestamp in turn, until it comes too late to matter.
func TestLearnKeepsWhatPrecedesAFault(t *testing.T) {
	for _, fault := range []string{"partition", "interrupt", "election"} {
		for n, begun, rated := 1, true, false; begun; n += 2 {
			runInLearnLab(t, fmt.Sprint(fault, n), func(l *learnLab) {
				l.fill(l.client(), 400, func(i int, r *kgo.Record) {
					r.Timestamp = time.Now().Add(time.Duration(i-400) * 20 * time.Millisecond)
				})
				ctx, stop := context.WithCancel(l.Context())
				defer stop()
				var began time.Time
				failing := l.fromLookup(n, func() {
					if began = time.Now(); fault == "interrupt" {
						stop()
					}
				})
				l.cluster.Fault(kfake.Fault{Keys: []kmsg.Key{kmsg.ListOffsets}, Topic: "t", Partitions: []int32{1},
					Err: kerr.LeaderNotAvailable, Count: -1, When: func(r kmsg.Request) bool {
						return failing(r) && (fault == "partition" || time.Since(began) < 12*time.Second)
					}})
				_, err := l.learn(ctx, "t", loadgen.LearnOptions{})
				if begun = !began.IsZero(); !begun || fault == "election" {
					l.must(err)
					l.near("the rate", l.workload(l.out).Rate, 50, 0.01)
					return
				}
				if !errors.Is(err, loadgen.ErrIncomplete) {
					l.Fatalf("error %v, want an incomplete result", err)
				}
				if strings.Contains(err.Error(), "the rate is unknown") && !rated {
					return
				}
				cfg := l.workload(l.out)
				if whole := cfg.Rate > 49 && cfg.Rate < 51; rated && !whole || cfg.Rate > 51 {
					l.Errorf("the rate is %v, want 50", cfg.Rate)
				} else {
					rated = whole
				}
			})
			if begun = begun && !t.Failed(); !begun && !rated && fault != "election" {
				t.Errorf("%s: no incomplete result has the rate", fault)
			}
		}
	}
}

func TestLearnLingersOnlyForTheStoredBytes(t *testing.T) {
	// No linger reaches the stored bytes of the smallest records.
	for size, long := range map[int]bool{2000: false, 100: true, 45: false} {
		runInLearnLab(t, fmt.Sprint(size), func(l *learnLab) {
			l.fill(l.client(), 400, func(i int, r *kgo.Record) {
				r.Value, r.Timestamp = make([]byte, size), l.start.Add(time.Duration(i)*100*time.Millisecond)
			})
			summary, err := l.learn(l.Context(), "t", loadgen.LearnOptions{})
			l.must(err)
			if linger := l.workload(l.out).Linger; linger > 100*time.Millisecond != long ||
				strings.Contains(summary, "edit the key linger") != long {
				l.Errorf("the linger is %v; want a long one with a note: %v", linger, long)
			}
		})
	}
}
