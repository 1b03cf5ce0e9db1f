package loadgen

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

// filesSpare is the number of file descriptors reserved for everything other than the clients' connections.
const filesSpare = 256

// checkFiles checks that the open file limit allows this process's connections. The limit is effectively the hard
// limit, because Go raises the soft limit at startup. A closed-loop client needs two descriptors for two reasons: it
// opens a second connection when its partition's leader changes, and during the capacity probe this process holds both
// ends of its connection.
func (l *load) checkFiles(lead []int32) error {
	each, clients := 2, l.part.count(l.cfg.Producers)
	if l.cfg.ClosedLoop < len(lead) {
		each = 2 * (min(len(distinct(lead)), slices.Max(l.layout.Counts())) + 2)
	}
	consumers := l.part.count(l.cfg.consumerCount(l.layout.Len()))
	may, err := openFilesMax()
	if need := clients*each + consumers*max(each/2+1, 4) + filesSpare; err == nil && uint64(need) > may {
		return usage("%d clients need %d open files, but the limit is %d: raise the limit (ulimit -n), or use at "+
			"most %d clients",
			clients+consumers, need, may, max(0, (int(may)-filesSpare)*(clients+consumers)/(need-filesSpare)))
	}
	return err
}

// distinct returns the given broker ids sorted and without duplicates.
func distinct(lead []int32) []int32 { return slices.Compact(slices.Sorted(slices.Values(lead))) }

// connect opens every producer's connections and loads its metadata, so that the first record does not wait for them.
// The argument named lead lists the leader of each partition. Other brokers need not be reachable.
func (l *load) connect(ctx context.Context, lead []int32) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	gate := make(chan struct{}, connectAtOnce)
	var wg sync.WaitGroup
	for _, p := range l.producers {
		gate <- struct{}{}
		wg.Go(func() {
			if err := p.connect(ctx, lead); err != nil {
				cancel(err) // the other producers would fail in the same way
			}
			<-gate
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

const (
	connectAtOnce = 48                    // below Kafka's default listen backlog of 50
	connectEach   = 10 * time.Millisecond // extra connect timeout per client; a client needs about 3 ms of CPU
)

// connect prepares one producer. It produces a record to partition -1, which makes the client load a topic's metadata
// and then fail the record without sending it. In a closed loop, which can have thousands of clients, the method
// finally closes the connections that only this setup needed. A client reconnects on demand.
func (p *producer) connect(ctx context.Context, lead []int32) error {
	cfg := p.load.cfg
	if cfg.System != nil {
		cl, err := cfg.System.Connect(ctx, int(p.id), int(p.part))
		if err == nil {
			p.cl = cl
		}
		return err
	}
	opts := append(p.load.producerOpts(), p.ownOpts()...)
	cl, err := kgo.NewClient(append(opts, kgo.WithHooks(&p.dialled))...)
	if err != nil {
		return err
	}
	p.cl = cl
	p.client.Store(cl)
	if cfg.Transactions {
		p.cl = newTransactor(p, cl)
	}
	if cfg.Acks == AcksAll {
		if _, _, err := cl.ProducerID(ctx); err != nil {
			return fmt.Errorf("failed to obtain a producer id: %w", err)
		}
	}
	topics := p.load.layout.Names[p.firstTopic : p.firstTopic+p.topics]
	answers := make(chan error, len(topics))
	for _, topic := range topics {
		cl.TryProduce(ctx, &kgo.Record{Topic: topic, Partition: -1}, func(_ *kgo.Record, err error) {
			answers <- fmt.Errorf("topic %s: %w", topic, err)
		})
	}
	for range topics {
		if err := <-answers; ctx.Err() != nil || errors.As(err, new(*kerr.Error)) {
			return err
		}
	}
	lead = lead[p.first : p.first+p.partitions]
	for i := range p.leaders {
		p.leaders[i].broker = lead[i]
	}
	spare := p.dialled.take(false)
	if p.pinned { // the producer sends to only one partition, so it needs only one leader
		lead = lead[p.part : p.part+1]
	}
	if err := cl.EnsureProduceConnectionIsOpen(ctx, distinct(lead)...); err != nil {
		return fmt.Errorf("failed to connect to a broker at the address that the cluster advertises: %w", err)
	}
	if cfg.ClosedLoop > 0 {
		for _, c := range spare {
			_ = c.Close() // the connection is idle
		}
	}
	p.dialled.take(true)
	return nil
}

// ownOpts returns the options that tie a client to this producer.
func (p *producer) ownOpts() []kgo.Opt {
	if p.requests == nil {
		return p.transactionOpts()
	}
	return append(p.transactionOpts(), kgo.WithHooks(p.requests))
}

// connTracker is a client hook that collects the connections that the client opens during setup.
type connTracker struct {
	mu    sync.Mutex
	conns []net.Conn // guarded by mu
	done  bool       // guarded by mu; setup has finished
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (d *connTracker) OnBrokerConnect(_ kgo.BrokerMetadata, _ time.Duration, conn net.Conn, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil && !d.done {
		d.conns = append(d.conns, conn)
	}
}

func (d *connTracker) take(last bool) (conns []net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	conns = d.conns
	d.conns = nil
	d.done = last
	return conns
}
