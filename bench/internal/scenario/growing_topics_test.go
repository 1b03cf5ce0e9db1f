package scenario

import (
	"errors"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/process"
)

// Kafka's writes include the writeback after the load, and a counter that the brokers lack gives no value.
func TestEverydayValues(t *testing.T) {
	w, whole := samplesOf(stretch{3, 1000, 600, 0}), samplesOf(stretch{2, 1000, 300, 0})
	w[2].Brokers.At, w[2].Brokers.Use.Cpu = w[0].Brokers.At.Add(2*time.Second), 1
	whole[0].Brokers.Seen = process.Counters{"dyno_raft_elected_total": 12, "dyno_raft_lost_messages_total": 1}
	whole[1].Brokers.Seen = process.Counters{"dyno_raft_elected_total": 12, "dyno_raft_lost_messages_total": 3,
		"dyno_peer_dropped_messages_total": 4}
	for kafka, written := range map[bool]float64{false: 2, true: 1} {
		e := Everyday{Sustained: Sustained{Setup: Setup{Kafka: kafka, Nodes: 3, RecordBytes: 100}}}
		v := map[string]float64{}
		if err := e.addValues(v, w, whole); err != nil || conclusion.Has(v, "worker_reads") {
			t.Fatalf("got %v and %v", v, err)
		}
		for name, want := range map[string]float64{"throughput": 1000, "broker_cores": 0.5, "elections": 0,
			"dropped_messages": 6, "write_amplification": written} {
			if got, ok := v[name]; !ok || got != want {
				t.Errorf("Kafka %v: want %s = %v in %v", kafka, name, want, v)
			}
		}
		if err := e.addValues(v, nil, whole); !errors.Is(err, process.ErrInvalid) {
			t.Errorf("without samples: %v", err)
		}
	}
}

func TestWarmupFillsTheWAL(t *testing.T) {
	w := samplesOf(stretch{10, 1000, 0, 0})
	for kafka, seconds := range map[bool]int{false: 5, true: 3} {
		e := Everyday{Warmup: 3 * time.Second}
		e.Setup = Setup{Kafka: kafka, Nodes: 3, RecordBytes: 100, BudgetBytes: 500_000}
		if e.warmedUp(w[:seconds-1]) || !e.warmedUp(w[:seconds]) {
			t.Errorf("Kafka %v: the warm-up does not end after %d s", kafka, seconds)
		}
	}
}
