package hosting_test

import (
	"errors"
	"slices"
	"testing"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/kafka"
	"dyno/engine/partition"
	"dyno/wal/vfs"
)

const segmentBytes = 64 << 10

// Deterministic harnesses rely on the order of List.
func TestListIsOrdered(t *testing.T) {
	n := hostingtest.Start(t, vfs.NewMem(1), segmentBytes)
	for _, p := range []int{3, 0, 5, 1, 4, 2} {
		n.Host(hostingtest.Spec(p))
	}
	var got []ids.Partition
	for _, r := range n.List() {
		got = append(got, r.Number)
	}
	if !slices.Equal(got, []ids.Partition{0, 1, 2, 3, 4, 5}) {
		t.Errorf("partitions %v", got)
	}
}

// A refused batch is never proposed, so the log does not grow.
func TestAppendIsRefused(t *testing.T) {
	n := hostingtest.Start(t, vfs.NewMem(1), segmentBytes)
	for p, c := range []struct {
		what   string
		change func(*hosting.Spec)
		want   error
	}{
		{"replicas", func(s *hosting.Spec) { s.Settings.MinInsyncReplicas = 2 }, partition.ErrNotEnoughReplicas},
		{"sites", func(s *hosting.Spec) { s.Sites.Min = 2 }, partition.ErrNotEnoughReplicas},
		{"group topic", func(s *hosting.Spec) { s.Name, s.Topic[0] = coordinator.Topic, 2 }, kafka.ErrInvalidTopic},
	} {
		s := hostingtest.Spec(p)
		c.change(&s)
		r := n.Host(s)
		if err := hostingtest.Append(r, []byte("x")); !errors.Is(err, c.want) || r.Offsets().LogEnd != 0 {
			t.Errorf("%s: %v, the log ends at %d", c.what, err, r.Offsets().LogEnd)
		}
	}
}
