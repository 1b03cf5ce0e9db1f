package loadgen

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"dyno/internal/textfile"
	"dyno/loadgen/internal/timeline"
)

// A record counts for the broker that led its partition when the record was sent. The latency is the service time,
// because a slow broker delays the sending of all records once the buffers are full.

// Breakdown divides the records of the timed window among the brokers and the partitions.
type Breakdown struct {
	Brokers []BrokerResult `json:"brokers"` // ordered by id
	// Slowest lists the partitions with the highest mean service time, slowest first.
	Slowest []PartitionResult `json:"slowest_partitions"`
	// IdlePartitions counts the partitions that got no record.
	IdlePartitions int `json:"idle_partitions"`
	// Unclear describes slow partitions whose cause could be either their leader or a follower. It is empty otherwise.
	Unclear string `json:"unclear,omitempty"`
}

// BrokerResult is one broker's share of a run.
type BrokerResult struct {
	ID         int32      `json:"id"`
	Address    string     `json:"address,omitempty"` // empty if the broker joined during the run
	Partitions int        `json:"partitions"`        // that the broker led at the start
	Acked      int64      `json:"acked"`
	MsgsPerS   float64    `json:"msgs_per_s"`
	Service    *Quantiles `json:"service_ns"`
	// Errors counts the broker's failed records, retried batches and failed connections in the whole run.
	Errors int64 `json:"errors"`
	// Outlier says how the broker is much slower than the other brokers. It is empty otherwise.
	Outlier string `json:"outlier,omitempty"`
	// WasDown means that the broker did not answer a request for the metadata.
	WasDown bool `json:"was_down,omitempty"`
}

// PartitionResult is one partition's share of a run.
type PartitionResult struct {
	Topic     string        `json:"topic"`
	Partition int32         `json:"partition"`
	Broker    int32         `json:"broker"` // the leader at the start
	Records   int64         `json:"records"`
	Mean      time.Duration `json:"service_mean_ns"`
	Max       time.Duration `json:"service_max_ns"`
}

// brokerLoad holds the measurements of one broker in a period.
type brokerLoad struct {
	Acked   int64
	Service histogram
}

// brokerLoads holds the measurements by the broker's id.
type brokerLoads map[int32]*brokerLoad

// of returns a broker's measurements, and creates them if necessary. With two digits, a histogram takes 25 KiB.
func (all brokerLoads) of(broker int32) *brokerLoad {
	if all[broker] == nil {
		all[broker] = &brokerLoad{Service: histogram{hdr.New(histLow, histHigh, 2)}}
	}
	return all[broker]
}

func (all brokerLoads) add(more brokerLoads) {
	for broker, b := range more {
		if b.Service.h.TotalCount() > 0 {
			sum := all.of(broker)
			sum.Acked += b.Acked
			sum.Service.h.Merge(b.Service.h)
		}
	}
}

// partitionLoad holds the service times of one partition in the timed window.
type partitionLoad struct {
	Records, Max int64
	Sum          float64
}

func (p *partitionLoad) add(o partitionLoad) {
	p.Records += o.Records
	p.Max = max(p.Max, o.Max)
	p.Sum += o.Sum
}

// knownLeader is a producer's cached view of a partition's leader.
type knownLeader struct {
	broker int32
	until  int64
}

// leaderAge is how long a producer relies on a knownLeader.
const leaderAge = int64(20 * time.Millisecond)

// leaderOf returns the broker to which the client sends the record in s. Only the sender may call it.
func (p *producer) leaderOf(s *slot, now int64) int32 {
	known := &p.leaders[s.part]
	if now >= known.until {
		// A new transactional client has no metadata before its first record, and reports neither a leader nor an
		// error.
		if leader, _, err := p.client.Load().PartitionLeader(s.rec.Topic, s.rec.Partition); leader >= 0 || err != nil {
			known.broker = max(leader, timeline.NoBroker)
		}
		known.until = now + leaderAge
	}
	return known.broker
}

// noteBroker measures a record of the timed window. The caller holds the lock of the epoch's recorder.
func (p *producer) noteBroker(e *epoch, s *slot, now int64, acked bool) {
	took := min(max(now-s.sent, 0), histHigh)
	p.served[s.part].add(partitionLoad{1, took, float64(took)})
	if e.latest == nil || e.latestID != s.broker {
		e.latest, e.latestID = e.brokers.of(s.broker), s.broker
	}
	_ = e.latest.Service.h.RecordValue(took) // the value is within the histogram's range
	if acked {
		e.latest.Acked++
	}
}

const slowestMax = 5

// breakdown returns the brokers' and the partitions' shares of a result.
func (s *session) breakdown(r *Result) *Breakdown {
	b := &Breakdown{}
	loads := s.tally.brokers
	led := map[int32]int{}
	router := s.cfg.Workload.router(s.layout)
	for index, p := range s.outcome.Partitions {
		topic, partition := s.layout.Locate(int32(index))
		led[s.lead[index]]++
		if p.Records == 0 && !router.Unused(index) {
			b.IdlePartitions++
		} else if p.Records > 0 && s.cfg.Acks != AcksNone {
			b.Slowest = append(b.Slowest, PartitionResult{topic, partition, s.lead[index], p.Records,
				time.Duration(p.Sum / float64(p.Records)), time.Duration(p.Max)})
		}
	}
	slices.SortStableFunc(b.Slowest, func(x, y PartitionResult) int { return cmp.Compare(y.Mean, x.Mean) })
	b.Slowest = slices.Clone(b.Slowest[:min(len(b.Slowest), slowestMax)])
	var acked int64
	for _, l := range loads {
		acked += l.Acked
	}
	for _, id := range slices.Sorted(maps.Keys(loads)) {
		one := BrokerResult{ID: id, Address: s.topics.Brokers[id], Partitions: led[id], Acked: loads[id].Acked,
			MsgsPerS: r.MsgsPerS * float64(loads[id].Acked) / float64(max(acked, 1)), Errors: s.events.errors[id]}
		one.WasDown = s.events.replicas.WasSilent(id)
		if s.cfg.Acks != AcksNone {
			one.Service = QuantilesOf(loads[id].Service.h)
		}
		b.Brokers = append(b.Brokers, one)
	}
	b.findOutliers()
	if s.cfg.Acks == AcksAll {
		b.blameFollowers(s.replicaSets())
	}
	return b
}

// outlierRules say when a quantile of a broker is far above the median of that quantile on the other brokers. The rules
// for the tail are stricter, because the tail is noisy.
var outlierRules = []struct {
	name       string
	of         func(*Quantiles) int64
	factor     int64
	margin     time.Duration
	recordsMin int64
}{
	{"p50", func(q *Quantiles) int64 { return q.P50 }, 2, 5 * time.Millisecond, 10},
	{"p99", func(q *Quantiles) int64 { return q.P99 }, 4, 50 * time.Millisecond, 200},
}

func (b *Breakdown) findOutliers() {
	for i := range b.Brokers {
		one := &b.Brokers[i]
		if one.Service == nil || one.ID == timeline.NoBroker {
			continue
		}
		for _, rule := range outlierRules {
			var others []int64
			for k, other := range b.Brokers {
				if k != i && other.Service != nil && other.ID != timeline.NoBroker {
					others = append(others, rule.of(other.Service))
				}
			}
			if one.Outlier != "" || len(others) == 0 || one.Acked+one.Errors < rule.recordsMin {
				continue
			}
			slices.Sort(others)
			own, usual := rule.of(one.Service), others[len(others)/2]
			if own >= rule.factor*usual && own-usual >= int64(rule.margin) {
				one.Outlier = fmt.Sprintf("its %s is %s, against %s on the other brokers", rule.name, ms(own),
					ms(usual))
			}
		}
	}
}

// Name returns the broker's id and address for people.
func (b *BrokerResult) Name() string {
	switch {
	case b.ID == timeline.NoBroker:
		return "no known leader"
	case b.Address == "":
		return fmt.Sprint("broker ", b.ID)
	}
	return fmt.Sprintf("broker %d (%s)", b.ID, textfile.PrintableLine(b.Address))
}

// Outliers describes each broker that is much slower than the other brokers. b may be nil.
func (b *Breakdown) Outliers() (list []string) {
	if b == nil {
		return nil
	}
	for i := range b.Brokers {
		switch one := &b.Brokers[i]; {
		case one.Outlier == "":
		case one.WasDown:
			list = append(list, fmt.Sprintf("%s was down for a time: %s", one.Name(), one.Outlier))
		default:
			list = append(list, fmt.Sprintf("%s is slow: %s", one.Name(), one.Outlier))
		}
	}
	if b.Unclear != "" {
		list = append(list, b.Unclear)
	}
	return list
}

// Unloaded names the brokers that acknowledged no record, with the reason. It returns "" if there are none, or if b is
// nil.
func (b *Breakdown) Unloaded() string {
	if b == nil {
		return ""
	}
	var list []string
	for i := range b.Brokers {
		switch one := &b.Brokers[i]; {
		case one.Acked > 0 || one.ID == timeline.NoBroker:
		case one.Service != nil:
			list = append(list, one.Name()+" acknowledged none of its records")
		case one.Partitions == 0:
			list = append(list, one.Name()+" got no load, because it leads no partition of the topics")
		default:
			list = append(list, fmt.Sprintf("%s got no load, although it leads %d partitions", one.Name(),
				one.Partitions))
		}
	}
	if more := len(list) - slowestMax; more > 0 {
		list = append(list[:slowestMax], fmt.Sprintf("%d more brokers are without load", more))
	}
	return strings.Join(list, "; ")
}

// writeFindings writes the lines of the result table that name brokers.
func (b *Breakdown) writeFindings(w io.Writer) {
	for _, text := range b.Outliers() {
		fmt.Fprintf(w, "outlier\t%s\n", text)
	}
	if text := b.Unloaded(); text != "" {
		fmt.Fprintf(w, "no load\t%s\n", text)
	}
	if b != nil && b.IdlePartitions > 0 {
		fmt.Fprintf(w, "no load\t%d partitions got no record\n", b.IdlePartitions)
	}
}

// write writes the table of the brokers, if there are several.
func (b *Breakdown) write(w io.Writer) {
	if b == nil || len(b.Brokers) < 2 {
		return
	}
	fmt.Fprintln(w, "\nservice time of\tpartitions\trecords/s\tp50\tp99\tmax\terrors")
	for i := range b.Brokers {
		one, times := &b.Brokers[i], "-\t-\t-"
		if q := one.Service; q != nil {
			times = ms(q.P50) + "\t" + ms(q.P99) + "\t" + ms(q.Max)
		}
		fmt.Fprintf(w, "%s\t%d\t%s\t%s\t%d\n", one.Name(), one.Partitions, formatRate(one.MsgsPerS, 0), times,
			one.Errors)
	}
	var slowest []string
	for _, p := range b.Slowest[:min(len(b.Slowest), 3)] {
		slowest = append(slowest, fmt.Sprintf("%s/%d (%s)", p.Topic, p.Partition, ms(int64(p.Mean))))
	}
	if len(slowest) > 0 {
		fmt.Fprintf(w, "Slowest partitions, by their mean: %s\n", strings.Join(slowest, ", "))
	}
}
