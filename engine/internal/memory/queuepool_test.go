package memory

import (
	"testing"

	"pgregory.net/rapid"
)

// fill adds as many bytes as possible to a queue that is not empty.
func fill(q *Queue) (added int64) {
	for bytes := int64(1 << 30); bytes > 0; bytes /= 2 {
		if q.Admit(bytes) {
			added += bytes
		}
	}
	return added
}

func TestStalledQueuesLeaveRoomForOtherQueues(t *testing.T) {
	var pool QueuePool
	LimitQueues(&pool, poolFor(1000))
	queues := make([]Queue, 10)
	for i := range queues {
		queues[i] = NewQueue(&pool, 1000)
	}
	if !queues[9].Admit(1 << 30) {
		t.Error("an empty queue has refused a large message")
	}
	for i, want := range []int64{1000, 1000, 50, 50, 50, 50, 50, 50, 50} {
		queues[i].Admit(1)
		if got := 1 + fill(&queues[i]); got != want {
			t.Errorf("queue %d holds %d bytes, want %d", i, got, want)
		}
	}
}

func TestPoolKeepsItsLimitAndLeaksNothing(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const limit = 1000
		var pool QueuePool
		var queues []Queue
		LimitQueues(&pool, limit)
		messages := map[int][]int64{}
		for range 200 {
			i := rapid.IntRange(0, len(queues)).Draw(t, "queue")
			if i == len(queues) {
				queues = append(queues, NewQueue(&pool, 400))
			}
			if len(messages[i]) > 0 && rapid.IntRange(0, 3).Draw(t, "action") == 3 {
				queues[i].Release(messages[i][0])
				messages[i] = messages[i][1:]
			} else if bytes := rapid.Int64Range(1, 500).Draw(t, "bytes"); queues[i].Admit(bytes) {
				messages[i] = append(messages[i], bytes)
			}
			var behindFirst int64
			for i, list := range messages {
				if len(list) > 0 {
					behindFirst += queues[i].Bytes() - list[0]
				}
			}
			if behindFirst > limit {
				t.Fatalf("the queues hold %v", messages)
			}
		}
		for i := range queues {
			queues[i].Release(queues[i].Bytes())
		}
		if used := pool.used.Load(); used != 0 {
			t.Fatalf("empty queues use %d bytes", used)
		}
	})
}
