package loadgen

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/loadgen/internal/fault"
)

// requestTimes is a client hook that tells when a record has left the client. franz-go calls a record's callback right
// after the response that acknowledges it, so that was about when the broker's last answered request was written.
type requestTimes struct {
	clk *clock
	// written is indexed by the broker's id modulo its length. Brokers that share an element only blur the estimate.
	written [32]atomic.Int64
}

func (t *requestTimes) of(broker int32) *atomic.Int64 {
	return &t.written[uint32(broker)%uint32(len(t.written))]
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (t *requestTimes) OnBrokerE2E(b kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key == int16(kmsg.Produce) && e2e.Err() == nil {
		t.of(b.NodeID).Store(t.clk.now() - int64(e2e.DurationE2E()))
	}
}

// splitsLatency reports whether a load measures the time in the client's batch apart from the time at the cluster.
func (c *Config) splitsLatency() bool { return c.Linger > 0 && c.Acks != AcksNone && c.System == nil }

// recordSplit divides the response time of an acknowledged record. A wait beyond the linger counts for the cluster,
// because the client then waits for earlier responses.
func (p *producer) recordSplit(e *epoch, s *slot, now int64) {
	if e.hist[seriesBatch] == nil {
		return
	}
	inBatch := min(max(p.requests.of(s.broker).Load()-s.sent, 0), int64(p.load.cfg.Linger))
	e.record(seriesBatch, inBatch)
	e.record(seriesCluster, now-s.intended-inBatch)
}

// lastAttempt describes the request whose response has just acknowledged a record. The record may have gone to another
// broker first.
func (p *producer) lastAttempt(s *slot) (a fault.Attempt) {
	if p.requests == nil {
		return a
	}
	leader, _, _ := p.client.Load().PartitionLeader(s.rec.Topic, s.rec.Partition) // an error gives the leader -1
	a.Sent = p.requests.of(leader).Load()
	if at, failed := p.load.witness.LastFailure(leader); failed {
		a.LastFailure = p.load.clk.now() - int64(time.Since(at))
	}
	return a
}

// lingerNoted is the linger from which a result points it out.
const lingerNoted = 10 * time.Millisecond

func (c *Config) lingerNotes() []string {
	if !c.splitsLatency() || c.ConsumeOnly || c.Linger < lingerNoted {
		return nil
	}
	return []string{fmt.Sprintf("the response times include a linger of up to %v, and the latency cluster omits it",
		c.Linger)}
}
