package consume

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
	"dyno/loadgen/internal/client"
)

const (
	// pollWork is the processing time of the records that one poll may return.
	pollWork = 50 * time.Millisecond
	// returnEvery limits how often a consumer returns from a failed follower to the leaders. A leader keeps sending
	// consumers to a dead follower until the follower leaves the in-sync replicas.
	returnEvery = 2 * time.Second
)

// poller polls for one live consumer, at the pace of its processing time.
//
// If a follower fails, a Java consumer returns to the leader, but franz-go keeps waiting for the follower. The poller
// of a consumer with a rack is therefore also a client hook, and tells the consumer when to start over.
type poller struct {
	each time.Duration // the processing time of a record
	rack bool

	mu       sync.Mutex
	wake     context.CancelFunc // guarded by mu; ends the current poll
	failed   bool               // guarded by mu; a broker has failed since the consumer last started over
	returned time.Time          // guarded by mu; when the consumer last started over
}

// poll waits for records. The second result says that the consumer must start over with the partitions' leaders, after
// it has processed the records.
func (p *poller) poll(ctx context.Context, cl *kgo.Client) (_ kgo.Fetches, startOver bool) {
	most := 0 // all records
	if p.each > 0 {
		most = int(max(pollWork/p.each, 1))
	}
	if !p.rack {
		return cl.PollRecords(ctx, most), false
	}
	p.mu.Lock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	p.wake = cancel
	if p.failed {
		defer time.AfterFunc(time.Until(p.returned.Add(returnEvery)), cancel).Stop()
	}
	p.mu.Unlock()
	fetches := cl.PollRecords(ctx, most)
	if errors.Is(fetches.Err0(), context.Canceled) {
		fetches = nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if startOver = p.failed && time.Since(p.returned) >= returnEvery; startOver {
		p.failed, p.returned = false, time.Now()
	}
	return fetches, startOver
}

// fetchRetryPause is how long a consumer waits after a fetch that has returned only errors. The consumer would
// otherwise fetch a damaged batch or a deleted topic again and again at full speed.
const fetchRetryPause = 20 * time.Millisecond

// work takes the processing time of the fetched records.
func (p *poller) work(ctx context.Context, fetches kgo.Fetches) {
	if records := fetches.NumRecords(); records == 0 && fetches.Err() != nil {
		sleep.For(ctx, fetchRetryPause)
	} else if p.each > 0 {
		sleep.For(ctx, time.Duration(records)*p.each)
	}
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (p *poller) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	p.note(b, err)
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (p *poller) OnBrokerE2E(b kgo.BrokerMetadata, key int16, e2e kgo.BrokerE2E) {
	if key == int16(kmsg.Fetch) {
		p.note(b, e2e.Err())
	}
}

func (p *poller) note(b kgo.BrokerMetadata, err error) {
	if !p.rack || b.NodeID < 0 || !client.IsBrokerFailure(err) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.failed = true
	if p.wake != nil {
		p.wake()
	}
}
