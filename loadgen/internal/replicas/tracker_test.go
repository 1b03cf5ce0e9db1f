package replicas_test

import (
	"testing"

	"dyno/loadgen/internal/replicas"
)

func state(leader, epoch int32, inSync ...int32) []replicas.Partition {
	return []replicas.Partition{{Leader: leader, Epoch: epoch, Replicas: []int32{1, 2, 3}, InSync: inSync}}
}

// tracked is a partition that broker 1 leads, with min.insync.replicas=2.
type tracked struct{ *replicas.Tracker }

func newTracked() tracked {
	t := replicas.NewTracker()
	t.Follow(0, state(1, 0, 1, 2, 3), []int{2})
	return tracked{t}
}

func (t tracked) see(at int64, broker int32, partitions []replicas.Partition) {
	t.See(replicas.View{Broker: broker, Asked: at, At: at, Partitions: partitions})
}

func (t tracked) seeAll(at int64, partitions []replicas.Partition) {
	for broker := range int32(3) {
		t.see(at, broker+1, partitions)
	}
}

func TestStaleBrokerChangesNothing(t *testing.T) {
	tr := newTracked()
	tr.see(10, 1, state(1, 0, 1, 2))
	tr.see(20, 3, state(1, 0, 1, 2, 3)) // a follower that is cut off
	tr.see(30, 2, state(2, 1, 2))
	tr.see(40, 1, state(1, 0, 1, 2, 3)) // the former leader
	if _, ended := tr.History().SafeAgain(5, 100); ended || tr.SafeSince(0) {
		t.Errorf("old metadata has made the partition safe: %+v", tr.History())
	}
	tr.see(50, 2, state(2, 1, 1, 2, 3))
	tr.see(60, 3, state(2, 1, 2))
	if at, _ := tr.History().SafeAgain(5, 100); at != 50 {
		t.Errorf("the partition was safe at %d: %+v", at, tr.History())
	}
}

// Kafka lists a killed broker as in sync for 9 s.
func TestSilentBrokerIsNotInSync(t *testing.T) {
	tr, whole := newTracked(), state(1, 0, 1, 2, 3)
	tr.seeAll(10, whole)
	if tr.SafeSince(15) || !tr.SafeSince(10) {
		t.Error("only answers after the given time may confirm the replicas")
	}
	tr.see(20, 3, nil)
	tr.see(30, 1, whole)
	if tr.SafeSince(0) {
		t.Error("a partition with a silent broker is safe")
	}
	tr.seeAll(40, whole)
	for _, c := range []struct{ from, to, want int64 }{{15, 100, 40}, {30, 100, 40}, {5, 15, 5}, {45, 100, 45}} {
		if at, ended := tr.History().SafeAgain(c.from, c.to); at != c.want || !ended {
			t.Errorf("%+v: safe again at %d, %v", c, at, ended)
		}
	}
}

func TestHandoverNeedsEnoughReplicas(t *testing.T) {
	tr := newTracked()
	tr.see(10, 2, state(2, 1, 2))
	if at := tr.HandedOver(0); at != 0 {
		t.Errorf("a leader without a follower takes writes at %d", at)
	}
	tr.see(20, 2, state(2, 1, 2, 3))
	tr.see(30, 2, state(2, 1, 1, 2, 3))
	if at := tr.HandedOver(0); at != 15 {
		t.Errorf("the handover was at %d, want the middle between two polls", at)
	}
}

// Steps that were not kept cannot make a fault look harmless.
func TestManySteps(t *testing.T) {
	tr := newTracked()
	for at := int64(0); at < 100_000; at += 10 {
		tr.see(at+1, 1, state(1, 0, 1))
		tr.see(at+2, 1, state(1, 0, 1, 2, 3))
	}
	h := tr.History()
	if at, _ := h.SafeAgain(90_000, 90_010); h.Merged == 0 || len(h.Steps) > 5000 || at < 90_002 {
		t.Errorf("%d steps, %d merged; safe again at %d", len(h.Steps), h.Merged, at)
	}
}
