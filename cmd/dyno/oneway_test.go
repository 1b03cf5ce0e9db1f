package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dyno/cmd/internal/nodeconfig"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"
)

// TestLongOneWayLoss drops packets in one direction between three processes in separate network namespaces: first from
// a partition's leader to a follower, then from that follower to the leader, and then from both followers to the
// leader, which can still send but receives nothing. Finally the leader is isolated in both directions. An idempotent
// producer runs throughout and must see no error. No node may report an end offset below an acknowledged record, and
// every record must be stored exactly once and in order.
func TestLongOneWayLoss(t *testing.T) {
	long(t)
	lab := inNetLab(t, 3)
	if lab == nil {
		return
	}
	c := newLabCluster(t, lab, 3, func(*nodeconfig.File) {})
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	w := newKillWriter(t, ctx, 3, c.brokers()...)
	r := newStaleReaders(w, c)
	w.awaitAcks(ctx, 500)
	leader := int(c.leader(ctx, kadm.NewClient(w.client)))
	a := leader%3 + 1
	term := c.nodes[leader-1].role(ctx, 0).Term

	c.oneWay(ctx, w, leader, a)
	c.oneWay(ctx, w, a, leader)
	now := c.nodes[leader-1].role(ctx, 0).Term
	t.Logf("one direction of one link was lost twice: term %d became %d", term, now)
	if now > term+2 {
		t.Errorf("a storm of elections: term %d became %d", term, now)
	}

	// The leader may have changed.
	leader = int(c.leader(ctx, kadm.NewClient(w.client)))
	a = leader%3 + 1
	b := (leader+1)%3 + 1
	old := c.nodes[leader-1]
	lost := [][2]int{{a, leader}, {b, leader}}
	c.lose(w, lost)
	old.await(ctx, "it leads partition 0 no more", func() bool { return old.role(ctx, 0).Role != "leader" })
	r.deposed.Store(int32(leader))
	w.awaitAll(ctx)
	t.Logf("node %d hears nobody: every partition took records again after %v", leader,
		w.sinceMark().Round(time.Millisecond))
	old.await(ctx, "it hears neither of the others", func() bool {
		return old.metric(ctx, silentOf(a)) == 1 && old.metric(ctx, silentOf(b)) == 1
	})
	r.looks(ctx, leader) // query the deposed leader while it is still isolated
	r.deposed.Store(0)
	c.mend(ctx, lost)
	c.checkSilenceReported(ctx, leader, a)
	c.checkSilenceReported(ctx, leader, b)
	if old.metric(ctx, "dyno_raft_abandoned_total") < 1 {
		t.Error("the leader did not step down after it lost its quorum")
	}
	old.awaitLine(ctx, `msg="gave up leading: no majority of the replicas answers" node=`+strconv.Itoa(leader)+" ")

	c.cutOff(ctx, w)

	w.awaitAcks(ctx, 500)
	r.stop()
	w.finish()
	w.verify(ctx, c.brokers()...)
	r.compare()
	t.Logf("%d records acknowledged; %d ends and %d records were read meanwhile, %d asks were refused", w.acked,
		r.ends.Load(), len(r.read), r.refused.Load())
}

// labCluster is a cluster of processes in a netLab.
type labCluster struct {
	killedCluster
	lab *netLab
	dir string
}

// add formats the directory of one more node.
func (c *labCluster) add(t *testing.T) *killedBroker {
	bin, err := exec.LookPath("dyno") // this binary, see TestMain
	if err != nil {
		t.Fatal(err)
	}
	i := len(c.nodes) + 1
	at := func(port int) string { return fmt.Sprint(c.lab.host(i), ":", port) }
	b := &killedBroker{t: t, bin: bin, data: filepath.Join(c.dir, fmt.Sprint("data-", i)), via: c.lab.exec(i),
		kafka: at(9092), raft: at(9192), http: at(9292)}
	b.format(i)
	b.keepLog(filepath.Join(c.dir, fmt.Sprint("log-", i)))
	c.nodes = append(c.nodes, b)
	return b
}

// newLabCluster starts a cluster. set can modify the configuration of each node.
func newLabCluster(t *testing.T, lab *netLab, nodes int, set func(*nodeconfig.File)) *labCluster {
	c := &labCluster{lab: lab, dir: t.TempDir()}
	var peers []nodeconfig.Peer
	for i := range int32(nodes) {
		peers = append(peers, nodeconfig.Peer{Node: i + 1, Raft: c.add(t).raft})
	}
	for i, b := range c.nodes {
		f := nodeconfig.File{NodeID: int32(i + 1), Data: b.data, Kafka: b.kafka, Raft: b.raft, Admin: b.http,
			Peers: peers}
		set(&f)
		b.config = filepath.Join(c.dir, fmt.Sprintf("node-%d.yaml", i+1))
		if err := f.Write(b.config); err != nil {
			t.Fatal(err)
		}
		b.start()
	}
	for _, b := range c.nodes {
		b.awaitReady()
	}
	return c
}

// oneWay drops the packets from one node to another until the third node bridges the link, checks that every partition
// still accepts records, and restores the network. The bridge can carry heartbeats before the sender counts as silent.
func (c *labCluster) oneWay(ctx context.Context, w *killWriter, from, to int) {
	w.t.Helper()
	b, third, lost := c.nodes[to-1], 1+2+3-from-to, [][2]int{{from, to}}
	relay := fmt.Sprintf(`dyno_peer_relay_node{peer="%d"}`, from)
	c.lose(w, lost)
	b.await(ctx, fmt.Sprint("a bridge leads to node ", from), func() bool { return int(b.metric(ctx, relay)) == third })
	w.mark()
	w.awaitAll(ctx)
	w.t.Logf("node %d does not hear node %d: every partition took records after %v", to, from,
		w.sinceMark().Round(time.Millisecond))
	c.mend(ctx, lost)
	b.await(ctx, fmt.Sprint("it has a link to node ", from), func() bool { return b.metric(ctx, relay) == 0 })
	sender, back := c.nodes[from-1], fmt.Sprintf(`dyno_peer_relay_node{peer="%d"}`, to)
	sender.await(ctx, fmt.Sprint("it has a link to node ", to), func() bool { return sender.metric(ctx, back) == 0 })
	b.awaitLine(ctx, fmt.Sprintf(`sending through another node" node=%d peer=%d via=%d`, to, from, third))
	b.awaitLine(ctx, fmt.Sprintf(`msg="the link to a node works again" node=%d peer=%d`, to, from))
}

// checkSilenceReported checks that a node has counted and logged the silence of a peer, and the end of that silence.
func (c *labCluster) checkSilenceReported(ctx context.Context, node, peer int) {
	b := c.nodes[node-1]
	b.t.Helper()
	if b.metric(ctx, fmt.Sprintf(`dyno_peer_silences_total{peer="%d"}`, peer)) < 1 {
		b.t.Errorf("node %d has not counted that node %d was silent", node, peer)
	}
	b.awaitLine(ctx, fmt.Sprintf(`msg="a node has stopped answering" node=%d peer=%d `, node, peer))
	b.awaitLine(ctx, fmt.Sprintf(`msg="a node is answering again" node=%d peer=%d`, node, peer))
}

// cutOff isolates the leader of another topic. Before that leader notices, the other nodes elect a new leader and
// acknowledge a record. The old leader must not report its stale end offset.
func (c *labCluster) cutOff(ctx context.Context, w *killWriter) {
	w.t.Helper()
	adm := kadm.NewClient(w.client)
	if _, err := adm.CreateTopic(ctx, 1, 3, nil, "stale"); err != nil {
		w.t.Fatal(err)
	}
	for range 2 {
		if err := w.client.ProduceSync(ctx, &kgo.Record{Topic: "stale"}).FirstErr(); err != nil {
			w.t.Fatal(err)
		}
		leader := 0
		awaitThat(ctx, w.t, "the partition has a leader", func() bool {
			md, err := adm.Metadata(ctx, "stale")
			if err == nil && len(md.Topics["stale"].Partitions) == 1 {
				leader = int(md.Topics["stale"].Partitions[0].Leader)
			}
			return leader > 0
		})
		a, b := leader%3+1, (leader+1)%3+1
		old, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[leader-1].kafka))
		if err != nil {
			w.t.Fatal(err)
		}
		lost := [][2]int{{leader, a}, {leader, b}, {a, leader}, {b, leader}}
		c.lose(w, lost)
		end := c.produceBehind(ctx, w.t, a, b) + 1
		for range 5 {
			if got, e := listEnd(ctx, old.SeedBrokers()[0], "stale", 0); e == nil && got < end {
				w.t.Errorf("STALE: node %d, which is cut off, says that its partition ends at %d, but %d was "+
					"acknowledged elsewhere", leader, got, end)
			}
		}
		old.Close()
		w.awaitAll(ctx)
		w.t.Logf("node %d is cut off: every partition took records again after %v", leader,
			w.sinceMark().Round(time.Millisecond))
		c.mend(ctx, lost)
	}
}

// produceBehind writes a record to whichever of the nodes becomes the leader, even if the metadata still names the old
// leader, and returns the record's offset.
func (c *labCluster) produceBehind(ctx context.Context, t *testing.T, nodes ...int) int64 {
	t.Helper()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	offsets := make(chan int64, len(nodes))
	for _, node := range nodes {
		cl, err := kgo.NewClient(kgo.SeedBrokers(c.nodes[node-1].kafka), kgo.DefaultProduceTopic("stale"),
			kgo.MetadataMinAge(20*time.Millisecond), kgo.RetryBackoffFn(func(int) time.Duration {
				return 10 * time.Millisecond
			}),
			kgo.RecordRetries(1000), kgo.DisableIdempotentWrite(),
			// Connect to this node, whichever address the client asks for.
			kgo.Dialer(func(ctx context.Context, network, _ string) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, network, c.nodes[node-1].kafka)
			}))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(cl.Close)
		cl.Produce(ctx, &kgo.Record{}, func(r *kgo.Record, err error) {
			if err == nil {
				offsets <- r.Offset
			}
		})
	}
	select {
	case at := <-offsets:
		return at
	case <-ctx.Done():
		t.Fatal("no node became the leader")
		return 0
	}
}

func (c *labCluster) lose(w *killWriter, lost [][2]int) {
	w.mark()
	for _, l := range lost {
		c.lab.lose(l[0], l[1])
	}
}

// mend restores the network and waits until no node reports a silent peer.
func (c *labCluster) mend(ctx context.Context, lost [][2]int) {
	for _, l := range lost {
		c.lab.heal(l[0], l[1])
	}
	for i, b := range c.nodes {
		b.await(ctx, "it hears all others", func() bool {
			for j := range c.nodes {
				if j != i && b.metric(ctx, silentOf(j+1)) != 0 {
					return false
				}
			}
			return true
		})
	}
}

func silentOf(node int) string { return fmt.Sprintf(`dyno_peer_silent{peer="%d"}`, node) }

// staleReaders continuously send ListOffsets and leader-only Fetch requests for every partition to every node. An end
// offset must not be below a record that was acknowledged before the request was sent.
type staleReaders struct {
	w       *killWriter
	cancel  context.CancelFunc
	running sync.WaitGroup
	deposed atomic.Int32 // the node that knows that it does not lead partition 0
	ends    atomic.Int64 // successful ListOffsets requests
	refused atomic.Int64
	rounds  [3]atomic.Int64 // completed rounds over all partitions, by node

	mu   sync.Mutex // guards what follows
	read map[killPlace]uint64
}

func newStaleReaders(w *killWriter, c *labCluster) *staleReaders {
	ctx, cancel := context.WithCancel(context.Background())
	r := &staleReaders{w: w, cancel: cancel, read: map[killPlace]uint64{}}
	w.t.Cleanup(r.stop)
	versions := kversion.Stable()
	versions.SetMaxKeyVersion(1, 10) // from version 11, followers serve fetches too
	for i, b := range c.nodes {
		cl, err := kgo.NewClient(kgo.SeedBrokers(b.kafka), kgo.MaxVersions(versions))
		if err != nil {
			w.t.Fatal(err)
		}
		r.running.Go(func() {
			defer cl.Close()
			for ctx.Err() == nil {
				for p := range int32(killPartitions) {
					r.end(ctx, cl.SeedBrokers()[0], i+1, p)
					r.fetch(ctx, cl.SeedBrokers()[0], i+1, p)
				}
				r.rounds[i].Add(1)
			}
		})
	}
	return r
}

func (r *staleReaders) stop() {
	r.cancel()
	r.running.Wait()
}

// looks waits until two complete rounds of requests to node have started and finished after the call.
func (r *staleReaders) looks(ctx context.Context, node int) {
	r.w.t.Helper()
	goal := r.rounds[node-1].Load() + 3
	awaitThat(ctx, r.w.t, fmt.Sprintf("node %d is asked", node), func() bool { return r.rounds[node-1].Load() >= goal })
}

// floor returns a lower bound of a partition's end offset.
func (w *killWriter) floor(p int32) int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.ends[p]
}

func (r *staleReaders) end(ctx context.Context, at *kgo.Broker, node int, p int32) {
	floor, deposed := r.w.floor(p), r.deposed.Load()
	got, err := listEnd(ctx, at, "kill", p)
	if err != nil {
		r.refused.Add(1)
		return
	}
	r.ends.Add(1)
	if got < floor {
		r.w.t.Errorf("STALE: node %d says that partition %d ends at %d, but %d was acknowledged", node, p, got, floor)
	}
	if p == 0 && deposed == int32(node) {
		r.w.t.Errorf("node %d leads partition 0 no more and says that it ends at %d", node, got)
	}
}

// listEnd requests the end offset of a partition from one broker.
func listEnd(ctx context.Context, at *kgo.Broker, topic string, p int32) (int64, error) {
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.TimeoutMillis = -1, 300
	rt, rp := kmsg.NewListOffsetsRequestTopic(), kmsg.NewListOffsetsRequestTopicPartition()
	rt.Topic, rp.Partition, rp.Timestamp = topic, p, -1
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	resp, err := at.Request(ctx, req)
	if err != nil {
		return 0, err
	}
	got := &resp.(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0]
	return got.Offset, kerr.ErrorForCode(got.ErrorCode)
}

func (r *staleReaders) fetch(ctx context.Context, at *kgo.Broker, node int, p int32) {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID, req.MaxBytes = -1, 1<<20
	rt, rp := kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
	rt.Topic, rp.Partition, rp.PartitionMaxBytes = "kill", p, 1<<20
	rp.FetchOffset = max(0, r.w.floor(p)-10)
	rt.Partitions = append(rt.Partitions, rp)
	req.Topics = append(req.Topics, rt)
	deposed := r.deposed.Load()
	resp, err := at.Request(ctx, req)
	if err != nil {
		return
	}
	got := &resp.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	switch {
	case got.ErrorCode != 0:
		r.refused.Add(1)
	case p == 0 && deposed == int32(node):
		r.w.t.Errorf("node %d leads partition 0 no more and serves it from %d", node, rp.FetchOffset)
	}
	o := kgo.ProcessFetchPartitionOpts{Topic: "kill", Partition: p, Offset: rp.FetchOffset}
	list, _ := kgo.ProcessFetchPartition(o, got, kgo.DefaultDecompressor(), nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, rec := range list.Records {
		place, n := killPlace{p, rec.Offset}, binary.BigEndian.Uint64(rec.Value)
		if was, ok := r.read[place]; ok && was != n {
			r.w.t.Errorf("partition %d at %d: node %d serves record %d, another one served %d", p, rec.Offset, node, n,
				was)
		}
		r.read[place] = n
	}
}

// compare checks that the records fetched during the test match the records that verify read at the end.
func (r *staleReaders) compare() {
	for place, n := range r.read {
		if got, ok := r.w.found[place]; !ok || got != n {
			r.w.t.Errorf("partition %d at %d: record %d was served, and %d is there (%v)", place.part, place.offset, n,
				got, ok)
		}
	}
	if len(r.read) == 0 || r.ends.Load() == 0 {
		r.w.t.Error("nothing was read")
	}
}
