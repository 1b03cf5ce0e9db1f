package kafka

import (
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/partition"
)

// Every byte of a Produce request arrives in a buffer that the server reports, also if the batch is refused.
func TestReadBuffersAreReported(t *testing.T) {
	for _, batchBytes := range []int{5_000, 500_000} { // shared and dedicated read buffers
		var reported atomic.Int64
		_, n, addr := start(t, func(c *Config) { c.OnReadBuffer = func(bytes int) { reported.Add(int64(bytes)) } })
		topic, c := n.add("t", 1), dial(t, addr)
		topic.parts[0].change(func(s *partition.Settings) { s.MaxMessageBytes = 1000 })
		const sentBytes = 5_000_000
		for range sentBytes / batchBytes {
			c.ask(produceTo(9, topic, 0, -1, batch(1, batchBytes, -1, -1, -1)))
		}
		// The reader reports a dedicated buffer when it turns to the next request, which can be after the response.
		c.ask(kmsg.NewPtrApiVersionsRequest())
		if got := reported.Load(); got < sentBytes || got > sentBytes*5/4 {
			t.Errorf("%d bytes in batches of %d bytes took buffers of %d bytes", sentBytes, batchBytes, got)
		}
	}
}

// A response with many batches is complete, and its connection does not keep the list of them.
func TestLongResponseListIsNotKept(t *testing.T) {
	var o out
	for range 3 {
		for i := range 10 * listKept {
			o.ref([]byte{byte(i)})
		}
		for i, b := range o.bufs {
			if len(o.bufs) != 10*listKept || b[0] != byte(i) {
				t.Fatalf("slice %d of %d is %v", i, len(o.bufs), b)
			}
		}
		if o.reset(o.bufs); cap(o.bufs) > 2*listKept {
			t.Fatalf("the connection keeps a list for %d slices", cap(o.bufs))
		}
	}
}
