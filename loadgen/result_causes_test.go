package loadgen

import (
	"strings"
	"testing"
	"time"
)

// A broker is named only if it alone explains the slow partitions.
func TestSlowBrokerIsNamed(t *testing.T) {
	const fast, slow = 2e6, 300e6
	all := []int32{1, 2, 3}
	for name, c := range map[string]struct {
		partitions []replicaSet
		want       string
	}{
		"a follower": {[]replicaSet{{1, all, slow}, {2, all, slow}, {3, all, fast}}, "broker 3 is slow: it follows"},
		"a leader":   {[]replicaSet{{1, all, slow}, {2, all, fast}, {3, all, fast}}, "broker 1 is slow: its p50"},
		"everything": {[]replicaSet{{1, all, slow}, {2, all, slow}, {3, all, slow}}, ""},
		"a leader or its only follower": {[]replicaSet{{1, all[:2], slow}, {2, all[:2], fast}},
			"the partitions that broker 1 leads are slow, but their follower, broker 2"},
		"a slow disk": {[]replicaSet{{1, []int32{1, 3}, slow}, {2, all[1:], slow}, {3, all[1:], slow},
			{4, []int32{4, 1}, fast}, {5, []int32{5, 2}, fast}}, "broker 3 is slow: it follows"},
	} {
		b := &Breakdown{}
		for _, p := range c.partitions {
			b.Brokers = append(b.Brokers,
				BrokerResult{ID: p.leader, Acked: 100, Service: &Quantiles{P50: int64(p.mean)}})
		}
		b.findOutliers()
		b.blameFollowers(c.partitions)
		if got := b.Outliers(); len(got) != min(len(c.want), 1) || !strings.HasPrefix(strings.Join(got, ""), c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// One pause of 300 ms in 10 s delays 3 % of the records. It explains a p99 of 250 ms, but not one of 2 s.
func TestMachinePauses(t *testing.T) {
	m := &pauseMeter{late: ages{}}
	for range 1940 {
		m.note(200 * time.Microsecond)
	}
	if p := machinePauses(m.late, &Quantiles{P99: 1e6}); p.String() != "" {
		t.Errorf("a quiet machine: %s", p)
	}
	m.note(300 * time.Millisecond)
	if p := machinePauses(m.late, &Quantiles{P99: 250e6}); !strings.Contains(p.String(), "p99 200 ms, max 300 ms") {
		t.Errorf("got %q", p)
	}
	if p := machinePauses(m.late, &Quantiles{P99: 2e9}); p.String() != "" {
		t.Errorf("a slow cluster: %s", p)
	}
}
