package lab

import (
	"errors"
	"strings"
	"testing"

	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

// A violation fails a repetition, and an unusable load invalidates it. With Overload set, a load that the cluster could
// not keep up with is valid.
func TestJudgeNamesWhatIsWrong(t *testing.T) {
	w := Window{{}, {}}
	w[1].Acked = 100
	w[1].Brokers.At = w[0].Brokers.At.Add(1e9)
	w[1].Brokers.Seen = process.Counters{MetricSyncs: 1, MetricWritten: 1, MetricSubmitted: 1, MetricEntries: 1,
		MetricBatches: 1, MetricObjects: 1}
	for name, c := range map[string]struct {
		trial  Trial
		change func(*TrialResult)
		status string
		word   string
	}{
		"good":      {Trial{}, func(*TrialResult) {}, record.OK, ""},
		"violation": {Trial{}, func(m *TrialResult) { m.Load.Violation = "3 lost" }, record.Failed, "3 lost"},
		"apart": {Trial{}, func(m *TrialResult) {
			m.replicaDiff = "nodes 1 and 3"
		}, record.Failed, "the replicas differ: nodes 1 and 3"},
		"unread": {Trial{}, func(m *TrialResult) { m.Load.Report.Lost = nil }, record.Invalid, "not verified"},
		"failed": {Trial{}, func(m *TrialResult) { m.Load.Report.Failed = 4 }, record.Invalid, "4 failed"},
		"unknown": {Trial{}, func(m *TrialResult) { m.Load.Report.Unknown = 5 }, record.Invalid,
			"5 with unknown outcome"},
		"unsent":   {Trial{}, func(m *TrialResult) { m.Load.Detail.Unsent = 6 }, record.Invalid, "6 not sent"},
		"overload": {Trial{Overload: true}, func(m *TrialResult) { m.Load.Detail.Unsent = 6 }, record.OK, ""},
		"refused": {Trial{Overload: true}, func(m *TrialResult) { m.Load.Report.Failed = 4 }, record.Invalid,
			"4 failed"},
		"foreign": {Trial{}, func(m *TrialResult) {
			m.Load.Detail.Verification = &loadgen.Verification{Foreign: 7}
		}, record.Invalid, "7 written by another client"},
		"generator": {Trial{}, func(m *TrialResult) {
			m.Load.Report.Saturated = loadgen.BottleneckGenerator
		}, record.Invalid, "generator was the bottleneck"},
		"cluster": {Trial{}, func(m *TrialResult) {
			m.Load.Report.Saturated = loadgen.BottleneckCluster
		}, record.OK, ""},
		"overrun": {Trial{Spec: LoadSpec{Rate: 9}}, func(m *TrialResult) {
			m.Load.Report.Saturated = loadgen.BottleneckCluster
		}, record.OK, ""},
		"late": {Trial{}, func(m *TrialResult) { m.Watch = nil }, record.Invalid, "0 samples"},
		"silent": {Trial{}, func(m *TrialResult) {
			m.Watch = Window{{}, {}}
		}, record.Invalid, "0 acknowledged records"},
	} {
		m, rep := TrialResult{Load: &LoadResult{}, Watch: w}, &record.Repetition{Status: record.OK}
		m.Load.Report.Lost, m.Load.Report.Saturated = new(int64), loadgen.BottleneckNone
		c.change(&m)
		c.trial.Lab, c.trial.Spec.SizeBytes = &Lab{}, 10
		if err := c.trial.Judge(rep, m); err != nil || rep.Status != c.status ||
			!strings.Contains(rep.Problem, c.word) {
			t.Errorf("%s: %s, %q, %v", name, rep.Status, rep.Problem, err)
		}
		if behind := len(c.trial.Lab.Cautions) > 0; behind != (name == "overrun") {
			t.Errorf("%s: cautions %q", name, c.trial.Lab.Cautions)
		}
		// A profiled load reports lost records even though its measurements are discarded.
		if err := m.Kept(); errors.Is(err, process.ErrViolation) != (name == "violation") {
			t.Errorf("%s: kept: %v", name, err)
		}
	}
}
