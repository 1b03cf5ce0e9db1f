package benchmark

import (
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/paired"
)

// OffloadedSegments returns how many WAL segments the running brokers with the small budget have offloaded.
func (m *Macro) OffloadedSegments(t *testing.T, side paired.Side) float64 {
	t.Helper()
	total, err := m.running[side].clusters[1].Sample(t.Context(), m.http)
	if err != nil {
		t.Fatal(err)
	}
	return total.Seen[lab.MetricReclaimed]
}
