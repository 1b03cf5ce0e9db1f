package kafka

import (
	"context"
	"math"
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// TestListOffsetsOutlastsItsTimeout checks that the timeout does not cut short the confirmation of the leadership.
func TestListOffsetsOutlastsItsTimeout(t *testing.T) {
	inTime(t, Config{}, func(t *testing.T, _ *Server, n *fakeNode, dial func() net.Conn) {
		topic, c := n.add("t", 1), dialled(t, dial())
		topic.parts[0].confirm = func(ctx context.Context) error {
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
			}
			return ctx.Err()
		}
		for _, ms := range []int32{math.MinInt32, -1, 0, 1, math.MaxInt32} {
			req := request[*kmsg.ListOffsetsRequest](topic)
			req.Version, req.TimeoutMillis, req.Topics[0].Partitions[0].Timestamp = 10, ms, timeLatest
			if got := c.ask(req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]; got.ErrorCode != 0 {
				t.Errorf("timeout %d: code %d", ms, got.ErrorCode)
			}
		}
	})
}

// TestProduceTimeoutIsForFollowers checks how long a Produce waits for an append that never completes.
func TestProduceTimeoutIsForFollowers(t *testing.T) {
	for _, x := range []struct {
		acks int16
		ms   int32
		want time.Duration
	}{
		{-1, -1, 0}, {-1, 0, 0}, {-1, 1000, time.Second},
		{1, -1, time.Minute}, {1, 0, time.Minute}, {1, 1000, time.Minute + time.Second},
	} {
		cfg := Config{RequestTimeout: time.Minute}
		inTime(t, cfg, func(t *testing.T, _ *Server, n *fakeNode, dial func() net.Conn) {
			topic, c, from := n.add("t", 1), dialled(t, dial()), time.Now()
			req := produceTo(9, topic, 0, x.acks, batch(1, 1, -1, -1, -1))
			req.TimeoutMillis, topic.parts[0].hold = x.ms, true
			if e, _ := code1(t, c.ask(req)); e != codeRequestTimedOut || time.Since(from) != x.want {
				t.Errorf("%+v: code %d after %v", x, e, time.Since(from))
			}
			topic.parts[0].let()
		})
	}
}
