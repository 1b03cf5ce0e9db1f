package txn

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/coordinator"
	"dyno/engine/ids"
)

// discardLog commits each batch at once, and stays empty.
type discardLog struct{ coordinator.Log }

func (discardLog) Bounds(context.Context) (start, end ids.Offset, err error) { return 0, 0, nil }

func (discardLog) Append(_ []byte, done func(ids.Offset, error)) error {
	done(0, nil)
	return nil
}

// kafka-go names producer 0 in epoch 0 in its first request, and the first producer of a cluster gets these values. The
// next request then names both the current and the previous producer, and is not a retry.
func TestInitRaisesEpochOfGuessedProducer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := Open(Config{
			Log: discardLog{}, NowMS: func() int64 { return 1 },
			Settings:      func() Settings { return Settings{TimeoutMax: time.Minute} },
			NewProducerID: func(context.Context) (ids.ProducerID, error) { return 0, nil },
		})
		defer s.Close()
		synctest.Wait()
		for i, raised := range []int16{0, 1, 1} { // The third request is a retry of the second request.
			want := Producer{0, firstEpoch + raised}
			if got, code := s.Init(t.Context(), "id", 1000, &Producer{0, firstEpoch}); got != want || code != OK {
				t.Fatalf("request %d: got %+v and code %d, want %+v", i+1, got, code, want)
			}
		}
	})
}
