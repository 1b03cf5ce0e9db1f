package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"dyno/cmd/internal/nodeconfig"
	"dyno/engine"
	"dyno/engine/ids"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// TestLongSites checks the two-site behaviour that docs/cluster.md describes, on three processes with a round-trip time
// of 30 ms between the sites. The site of node 2 is partitioned and later reconnected, with one topic that requires
// both sites and one that does not. Finally the link between the sites drops packets.
func TestLongSites(t *testing.T) {
	long(t)
	if _, err := os.Stat(tunDevice); err != nil {
		t.Skip("the link between the sites needs ", tunDevice)
	}
	lab := inNetLab(t, 3)
	if lab == nil {
		return
	}
	link := newSiteLink(lab, 2, 15*time.Millisecond)
	c := newLabCluster(t, lab, 3, func(f *nodeconfig.File) {
		f.Rack, f.Timeouts = map[int32]string{1: "a/1", 2: "b/1", 3: "a/2"}[f.NodeID], "wan"
	})
	ctx, cancel := context.WithTimeout(context.Background(), 90*time.Second)
	defer cancel()
	s := &siteTest{t: t, ctx: ctx, c: c}
	cl := s.client()
	for topic, sites := range map[string]string{"one": "1", "both": "2"} {
		if _, err := kadm.NewClient(cl).CreateTopic(ctx, 1, 3, map[string]*string{"min.insync.sites": &sites},
			topic); err != nil {
			t.Fatal(err)
		}
		took := s.produce(cl, topic, "before")
		t.Logf("%s: the first record took %v", topic, ms(took))
	}
	if took := s.produce(cl, "both", "far"); took < 30*time.Millisecond {
		t.Errorf("a record was acknowledged after %v, less than the round trip between the sites", took)
	}
	s.lead(cl, "one", 2) // the partitioned site will lose one leader, and the other site will keep one
	s.lead(cl, "both", 1)
	s.awaitHighWatermarks(map[string]ids.Offset{"one": 1, "both": 2})

	link.cut.Lock()
	t.Logf("cut off: the larger site takes a record after %v", ms(s.produce(cl, "one", "cut off")))
	waits := make(chan error, 1)
	cl.Produce(ctx, &kgo.Record{Topic: "both", Value: []byte("waits")}, func(_ *kgo.Record, err error) { waits <- err })
	c.nodes[0].await(ctx, "node 2 is out of sync", func() bool {
		return !slices.ContainsFunc(s.isr(), func(isr []ids.NodeID) bool { return slices.Contains(isr, 2) })
	})
	s.sees("one", "before", "cut off")
	s.sees("both", "before", "far")
	hasty := s.client(kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
	if err := hasty.ProduceSync(ctx, &kgo.Record{Topic: "both"}).FirstErr(); !errors.Is(err, kerr.NotEnoughReplicas) {
		t.Errorf("produce with acks=1 while one site is unreachable: got %v, want NotEnoughReplicas", err)
	}
	small := s.client(kgo.SeedBrokers(c.nodes[1].kafka)).SeedBrokers()[0]
	for _, topic := range []string{"one", "both"} {
		if end, err := listEnd(ctx, small, topic, 0); err == nil {
			t.Errorf("the site that is cut off serves %s, which ends at %d", topic, end)
		}
	}
	select {
	case err := <-waits:
		t.Errorf("a produce completed although only one site has the record: %v", err)
		waits <- nil
	default:
	}

	link.cut.Unlock()
	back := time.Now()
	if err := <-waits; err != nil {
		t.Errorf("the pending record was not acknowledged: %v", err)
	}
	t.Logf("reconnected: the pending record was acknowledged after %v", ms(time.Since(back)))
	s.sees("both", "before", "far", "waits")
	c.nodes[0].await(ctx, "node 2 has caught up", func() bool {
		return !slices.ContainsFunc(s.isr(), func(isr []ids.NodeID) bool { return !slices.Contains(isr, 2) })
	})
	s.lossy(cl, link)
}

// lossy checks that records that require both sites arrive exactly once and in order while packets are dropped.
func (s *siteTest) lossy(cl *kgo.Client, link *siteLink) {
	s.t.Helper()
	link.lossy.Store(true)
	want, longest := []string{"before", "far", "waits"}, time.Duration(0)
	for i := range 30 {
		want = append(want, fmt.Sprint(i))
		longest = max(longest, s.produce(cl, "both", fmt.Sprint(i)))
	}
	s.t.Logf("one packet in %d is lost: a record takes up to %v", lossOneIn, ms(longest))
	s.sees("both", want...)
}

type siteTest struct {
	t   *testing.T
	ctx context.Context
	c   *labCluster
}

func (s *siteTest) client(opts ...kgo.Opt) *kgo.Client {
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(s.c.nodes[0].kafka, s.c.nodes[2].kafka),
		kgo.MetadataMinAge(100 * time.Millisecond),
		kgo.ProduceRequestTimeout(2 * time.Second), kgo.RequestTimeoutOverhead(time.Second)}, opts...)...)
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(cl.Close)
	return cl
}

// lead makes node the leader of the topic's partition.
func (s *siteTest) lead(cl *kgo.Client, topic string, node ids.NodeID) {
	s.t.Helper()
	var want kadm.AlterPartitionAssignmentsReq
	want.Assign(topic, 0, []int32{int32(node), int32(node%3 + 1), int32((node+1)%3 + 1)})
	got, err := kadm.NewClient(cl).AlterPartitionAssignments(s.ctx, want)
	if err = cmp.Or(err, got.Error()); err != nil {
		s.t.Fatalf("move %s: %v", topic, err)
	}
	first := s.c.nodes[0]
	first.await(s.ctx, fmt.Sprintf("node %d leads %s", node, topic), func() bool {
		return slices.ContainsFunc(first.layout(s.ctx).Partitions, func(p engine.PartitionLayout) bool {
			return p.Topic == topic && p.Leader == node
		})
	})
}

func (s *siteTest) produce(cl *kgo.Client, topic, value string) time.Duration {
	s.t.Helper()
	began := time.Now()
	if err := cl.ProduceSync(s.ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr(); err != nil {
		s.t.Fatalf("%s, %s: %v", topic, value, err)
	}
	return time.Since(began)
}

// sees checks that a new consumer receives exactly these records, and no further record within a second.
func (s *siteTest) sees(topic string, want ...string) {
	s.t.Helper()
	cl := s.client(kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	defer cl.Close()
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	var got []string
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(r *kgo.Record) { got = append(got, string(r.Value)) })
		if len(got) == len(want) {
			time.AfterFunc(time.Second, cancel)
		}
	}
	if !slices.Equal(got, want) {
		s.t.Errorf("%s shows %q, want %q", topic, got, want)
	}
}

// awaitHighWatermarks waits until every node has a replica of each topic with the given high watermark. After the link
// is cut, a replica cannot learn that more records are readable.
func (s *siteTest) awaitHighWatermarks(want map[string]ids.Offset) {
	s.t.Helper()
	for _, b := range s.c.nodes {
		b.await(s.ctx, fmt.Sprint("the high watermarks are ", want), func() bool {
			var status engine.Status
			if err := json.Unmarshal([]byte(b.page(s.ctx, "/status")), &status); err != nil {
				s.t.Fatal(err)
			}
			got := map[string]ids.Offset{}
			for _, r := range status.Replicas {
				got[r.Topic] = r.HighWatermark
			}
			return maps.Equal(got, want)
		})
	}
}

// isr returns the in-sync replicas of each partition.
func (s *siteTest) isr() (list [][]ids.NodeID) {
	for _, p := range s.c.nodes[0].layout(s.ctx).Partitions {
		list = append(list, p.ISR)
	}
	return list
}

const tunDevice = "/dev/net/tun"

// siteLink emulates the link between the site of one node and all other nodes. The router sends the packets between the
// sites to a TUN device, from which the test reads them and reinjects them after a delay. Clients in the router's
// namespace reach every node without delay.
type siteLink struct {
	cut   sync.RWMutex // while write-locked, all packets are dropped
	lossy atomic.Bool  // if set, one packet in lossOneIn is dropped
}

const lossOneIn = 20

func newSiteLink(lab *netLab, alone int, delay time.Duration) *siteLink {
	lab.t.Helper()
	fd, err := unix.Open(tunDevice, unix.O_RDWR|unix.O_CLOEXEC|unix.O_NONBLOCK, 0)
	if err != nil {
		lab.t.Fatal(err)
	}
	request, err := unix.NewIfreq("sites")
	if err == nil {
		request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
		err = unix.IoctlIfreq(fd, unix.TUNSETIFF, request)
	}
	if err != nil {
		lab.t.Fatal(err)
	}
	tun := os.NewFile(uintptr(fd), tunDevice)
	lab.ip("link", "set", "sites", "up")
	lab.ip("route", "add", "default", "dev", "sites", "table", "77")
	lab.ip("rule", "add", "iif", fmt.Sprint("node", alone), "lookup", "77")
	for i := 1; i <= 3; i++ {
		if i != alone {
			lab.ip("rule", "add", "iif", fmt.Sprint("node", i), "to", lab.host(alone), "lookup", "77")
		}
	}
	l := &siteLink{}
	type packet struct {
		due   time.Time
		bytes []byte
	}
	way := make(chan packet, 10_000) // sender: the reader, which closes it
	var running sync.WaitGroup
	running.Go(func() {
		defer close(way)
		for buf := make([]byte, 1<<16); ; {
			n, err := tun.Read(buf)
			if err != nil {
				return // the device is closed at the end of the test
			}
			if (!l.lossy.Load() || rand.IntN(lossOneIn) > 0) && l.cut.TryRLock() {
				l.cut.RUnlock()
				way <- packet{time.Now().Add(delay), slices.Clone(buf[:n])}
			}
		}
	})
	running.Go(func() {
		for p := range way {
			select {
			case <-time.After(time.Until(p.due)): // the emulated latency of the link
				_, _ = tun.Write(p.bytes) // TCP retransmits a lost packet
			case <-lab.t.Context().Done(): // the test is over: discard the remaining packets
			}
		}
	})
	lab.t.Cleanup(func() {
		_ = tun.Close()
		running.Wait()
	})
	return l
}
