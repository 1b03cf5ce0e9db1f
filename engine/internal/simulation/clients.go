package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/memnet"
	"dyno/internal/sleep"
)

// firstClient is the lowest of the 100 IDs of client hosts.
const firstClient = 100

// host is the machine of a client.
type host struct {
	*memnet.Host
	// evicted is set if the group member on this host may have been removed from its group: either the host was cut off
	// for longer than the session timeout, or the coordinator rejected the member's ID or generation.
	evicted atomic.Bool
}

// newHost returns a simulated network host for a client.
func (r *run) newHost() *host {
	return &host{Host: r.c.net.Host(firstClient + int(r.machines.Add(1))%100)}
}

// newClient returns a Kafka client that runs on the host h and connects to the cluster.
func (r *run) newClient(h *host, opts ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(r.clientOptions(h, opts...)...)
}

func (r *run) clientOptions(h *host, opts ...kgo.Opt) []kgo.Opt {
	seeds := make([]string, len(r.c.founders))
	for i := range seeds {
		seeds[i] = addr(i+1, 9092)
	}
	if r.cfg.Messages {
		prefix := func() string { return time.Now().Format("04:05.000000 ") + strconv.Itoa(h.ID()) + " " }
		opts = append(opts, kgo.WithLogger(kgo.BasicLogger(lineWriter{r.t}, kgo.LogLevelDebug, prefix)))
	}
	return append([]kgo.Opt{
		kgo.SeedBrokers(seeds...),
		kgo.Dialer(func(ctx context.Context, _, addr string) (net.Conn, error) { return dial(ctx, h, addr) }),
		kgo.MetadataMinAge(250 * time.Millisecond), kgo.MetadataMaxAge(10 * time.Second),
		kgo.AlwaysRetryEOF(), kgo.RequestTimeoutOverhead(3 * time.Second),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerBatchMaxBytes(64 << 10), // segments are small
		kgo.ProducerBatchCompression(kgo.NoCompression()),
	}, opts...)
}

// dial connects from the host h to addr. It sets its own timeout, because kgo.DialTimeout does not apply to a custom
// kgo.Dialer.
func dial(ctx context.Context, h *host, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return h.Dial(ctx, addr)
}

// produce sends numbered records until ctx is done, and then waits for all acknowledgements.
func (r *run) produce(ctx context.Context, id int) {
	rng := r.newRand(1000 + id)
	cl, err := r.newClient(r.newHost())
	if err != nil {
		r.t.violation("producer %d: %v", id, err)
		return
	}
	defer cl.Close()
	for number := 0; ctx.Err() == nil; number++ {
		p := r.parts[rng.IntN(len(r.parts))]
		value := fmt.Sprintf("%d/%d/%0*d", id, number, rng.IntN(800), 0)
		record := &kgo.Record{Topic: p.topic, Partition: p.partition, Value: []byte(value)}
		cl.Produce(context.Background(), record, func(rec *kgo.Record, err error) {
			if err != nil {
				r.t.violation("producer %d: record %d of %v: %v", id, number, p, err)
				return
			}
			r.facts.ack(position{p, rec.Offset}, value)
		})
		if rng.IntN(4) == 0 {
			sleep.For(ctx, time.Duration(rng.IntN(60))*time.Millisecond)
		}
	}
	if err := cl.Flush(r.timeout()); err != nil {
		r.t.violation("flush producer %d: %v", id, err)
	}
}

// watchEnds lists the end offsets of the plain topics until ctx is done. A request may fail, but its results must not
// contradict earlier responses.
func (r *run) watchEnds(ctx context.Context) {
	cl, err := r.newClient(r.newHost(), kgo.RequestRetries(0))
	if err != nil {
		r.t.violation("watch the end offsets: %v", err)
		return
	}
	defer cl.Close()
	for ctx.Err() == nil {
		known := r.facts.knownEnds()
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		ends, _ := kadm.NewClient(cl).ListEndOffsets(once, "a", "b") // some leaders may have answered despite an error
		cancel()
		for _, p := range r.parts {
			end, listed := ends.Lookup(p.topic, p.partition)
			if listed && end.Err == nil {
				r.facts.listEnd(p, end.Offset, known[p])
			}
		}
		sleep.For(ctx, 200*time.Millisecond)
	}
}

// churnMembers runs a series of consumer group members, one at a time. Each member joins, processes records and commits
// offsets, and then leaves or crashes. Some members are also cut off for longer than the session timeout.
func (r *run) churnMembers(ctx context.Context, group string, slot int) {
	rng := r.newRand(2000 + slot)
	for ctx.Err() == nil {
		h, length := r.newHost(), time.Duration(2000+rng.IntN(12_000))*time.Millisecond
		if rng.IntN(3) == 0 {
			length += r.isolate(ctx, h, time.Duration(rng.Int64N(int64(length))),
				sessionTimeout+time.Duration(rng.Int64N(int64(sessionTimeout))))
		}
		life, cancel := context.WithTimeout(ctx, length)
		r.runMember(life, h, group, rng)
		cancel()
		sleep.For(ctx, time.Duration(rng.IntN(2000))*time.Millisecond)
	}
}

// isolate schedules a network partition between the host h and all nodes. The partition starts after the given delay
// and lasts for the given length of time. isolate returns the time until the partition heals.
func (r *run) isolate(ctx context.Context, h *host, after, length time.Duration) time.Duration {
	cut := func(off bool) {
		for _, n := range r.c.nodes {
			r.c.net.Cut(h.ID(), n.id, off)
			r.c.net.Cut(n.id, h.ID(), off)
		}
	}
	r.later(ctx, after, func() { r.facts.fault("client cut off"); h.evicted.Store(true); cut(true) })
	r.later(ctx, after+length, func() { cut(false) })
	return after + length
}

// protocol returns the option that selects a group's assignment protocol.
func protocol(group string) kgo.Opt {
	switch group {
	case "range":
		return kgo.Balancers(kgo.RangeBalancer())
	case "cooperative":
		return kgo.Balancers(kgo.CooperativeStickyBalancer())
	}
	return kgo.ServerSideBalancer() // KIP-848
}

var groups = []string{"range", "cooperative", "consumer"}

// sessionTimeout is the session timeout of group members.
const sessionTimeout = 6 * time.Second

// runMember runs one member of a consumer group until ctx is done.
func (r *run) runMember(ctx context.Context, h *host, group string, rng *rand.Rand) {
	opts := []kgo.Opt{
		kgo.ConsumerGroup(group), kgo.ConsumeTopics("a", "b"), protocol(group),
		kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(500 * time.Millisecond),
		kgo.SessionTimeout(sessionTimeout), kgo.HeartbeatInterval(time.Second), kgo.RebalanceTimeout(8 * time.Second),
	}
	cl, err := r.newClient(h, opts...)
	if err != nil {
		r.t.violation("member of %s: %v", group, err)
		return
	}
	r.facts.count(&r.facts.counts.Joins)
	for ctx.Err() == nil {
		fetched := cl.PollRecords(ctx, 1+rng.IntN(200))
		fetched.EachRecord(func(rec *kgo.Record) {
			r.facts.process(group, position{part{rec.Topic, rec.Partition}, rec.Offset}, string(rec.Value))
		})
		if fetched.NumRecords() > 0 {
			r.commit(ctx, cl, group, fetched, h)
		}
		cl.AllowRebalance()
	}
	if rng.IntN(2) == 0 {
		h.Kill() // crash without leaving the group
	}
	cl.CloseAllowingRebalance()
}

// commit commits the offsets of all fetched records, and records the accepted offsets in r.facts.
func (r *run) commit(ctx context.Context, cl *kgo.Client, group string, fetched kgo.Fetches, h *host) {
	offsets := map[string]map[int32]kgo.EpochOffset{}
	fetched.EachPartition(func(p kgo.FetchTopicPartition) {
		if len(p.Records) == 0 {
			return
		}
		last := p.Records[len(p.Records)-1]
		if offsets[p.Topic] == nil {
			offsets[p.Topic] = map[int32]kgo.EpochOffset{}
		}
		offsets[p.Topic][p.Partition] = kgo.EpochOffset{Epoch: last.LeaderEpoch, Offset: last.Offset + 1}
	})
	onDone := func(_ *kgo.Client, req *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
		if err != nil {
			r.facts.count(&r.facts.counts.Refused)
			return // the member or the coordinator may be shutting down
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					if errors.Is(err, kerr.UnknownMemberID) || errors.Is(err, kerr.IllegalGeneration) {
						h.evicted.Store(true)
					}
					r.facts.count(&r.facts.counts.Refused)
					continue
				}
				at := offsets[t.Topic][p.Partition].Offset
				gp := groupPart{group, part{t.Topic, p.Partition}}
				r.facts.commit(gp, at, req.Generation, req.MemberID, h.evicted.Load())
			}
		}
	}
	cl.CommitOffsetsSync(ctx, offsets, onDone)
}
