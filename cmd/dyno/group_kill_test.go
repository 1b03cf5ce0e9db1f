package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	groupKillEvery  = 10 * time.Second
	groupSession    = 6 * time.Second // the session timeout
	groupChurnEvery = 3 * time.Second // how often a member joins or leaves each group
	groupMembersMax = 4
	groupLookEvery  = 20 * time.Millisecond // how often the committed offsets of each group are read
	groupLedgers    = 8                     // the number of groups without members; see watch
	groupGapMax     = time.Minute           // the longest allowed time between two commits of a group
)

// TestLongKillGroups kills one of three processes with SIGKILL every ten seconds and restarts it, while a producer
// writes and four groups consume, two with each protocol. Members join, leave and crash. Each group must process every
// acknowledged record at least once. A committed offset must never fall below an acknowledged commit or below an offset
// that was fetched earlier. DYNO_KILLS sets the number of kills (default 3; make crash-groups uses 60).
func TestLongKillGroups(t *testing.T) {
	long(t)
	kills := killsWanted(t)
	c := newTunedCluster(t, 3, map[string]string{
		"group.consumer.session.timeout.ms": "6000", "group.consumer.heartbeat.interval.ms": "500",
		"group.initial.rebalance.delay.ms": "100",
	})
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Minute+time.Duration(kills)*2*groupKillEvery)
	defer cancel()
	w := makeKillWriter(t, ctx, 3, c.brokers())
	w.pace = time.NewTicker(10 * time.Millisecond)
	defer w.pace.Stop()
	go w.run(ctx)

	churn, calm := context.WithCancel(ctx)
	defer calm()
	var work sync.WaitGroup
	defer work.Wait()
	defer cancel()
	groups := killGroups(t, c.brokers())
	for i, g := range groups {
		if g.opts != nil {
			work.Go(func() { g.run(ctx, churn, rand.New(rand.NewPCG(5, uint64(i)))) })
		}
		work.Go(func() { g.watch(ctx) })
	}
	tick := time.NewTicker(groupKillEvery)
	defer tick.Stop()
	for n := range kills {
		<-tick.C
		b := c.nodes[n%len(c.nodes)]
		b.kill()
		b.start()
		b.awaitReady()
	}
	w.finish()
	calm()
	for _, g := range groups {
		ends := w.ends
		if g.opts == nil {
			// a group without members commits arbitrary offsets: wait for one more commit after the last kill
			g.mu.Lock()
			ends = g.committed
			g.mu.Unlock()
			ends[0]++
		}
		g.awaitCommitted(ctx, ends)
	}
	w.verify(ctx, c.brokers()...)
	if served := groupsServed(ctx, t, c.brokers()); len(served) != 2 {
		t.Errorf("groups by the consumer protocol: %v", served)
	}
	t.Logf("%d kills, %d records acknowledged", kills, w.acked)
	for _, g := range groups {
		g.verify(w)
	}
}

// killGroups returns the groups of the test: groups with members of each protocol, and groups without members.
func killGroups(t *testing.T, brokers []string) (list []*killGroup) {
	add := func(name string, opts ...kgo.Opt) {
		list = append(list, &killGroup{t: t, name: name, brokers: brokers, opts: opts, more: make(chan struct{})})
	}
	add("classic-sticky", kgo.Balancers(kgo.CooperativeStickyBalancer()))
	add("classic-range", kgo.Balancers(kgo.RangeBalancer()))
	add("consumer-uniform", kgo.Balancers(kgo.StickyBalancer()), kgo.ServerSideBalancer())
	add("consumer-range", kgo.Balancers(kgo.RangeBalancer()), kgo.ServerSideBalancer())
	for i := range groupLedgers {
		add(fmt.Sprint("ledger-", i))
	}
	return list
}

// groupsServed returns the groups that use the consumer protocol. The test checks this because a client silently falls
// back to the classic protocol.
func groupsServed(ctx context.Context, t *testing.T, brokers []string) []string {
	cl, err := kgo.NewClient(kgo.SeedBrokers(brokers...))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	list, err := kadm.NewClient(cl).ListGroupsByType(ctx, []string{"consumer"})
	if err != nil {
		t.Error(err)
	}
	return list.Groups()
}

// killGroup is a consumer group and the record of its activity.
type killGroup struct {
	t       *testing.T
	name    string
	brokers []string
	opts    []kgo.Opt // the client options of its members; nil if it has no members

	mu        sync.Mutex // guards what follows
	handled   [killPartitions][]bool
	committed [killPartitions]int64 // the highest acknowledged or fetched offsets; they never decrease
	last      time.Time             // when the last commit was acknowledged
	gap       time.Duration         // the longest time between two acknowledged commits
	more      chan struct{}         // closed and replaced after each commit and each offset fetch

	left, died, again, commits, refused, looks int
}

// killMember is a group member with its own client, whose connections the test can cut.
type killMember struct {
	*kgo.Client
	stop context.CancelFunc // stops the poll loop
	done chan struct{}      // closed when the poll loop has exited

	mu    sync.Mutex // guards what follows
	dead  bool
	conns []net.Conn
}

var errDead = errors.New("the member is dead")

func (m *killMember) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.dead {
		return nil, errors.Join(errDead, conn.Close())
	}
	m.conns = append(m.conns, conn)
	return conn, nil
}

// die simulates a crash: the broker receives nothing more from the member.
func (m *killMember) die() {
	m.mu.Lock()
	m.dead = true
	for _, c := range m.conns {
		_ = c.Close()
	}
	m.mu.Unlock()
	gone, cancel := context.WithCancel(context.Background())
	cancel()
	_ = m.LeaveGroupContext(gone) // sends nothing, and stops Close from trying to leave the group
}

// run adds and removes members until churn is done. The remaining members keep consuming until ctx is done.
func (g *killGroup) run(ctx, churn context.Context, rng *rand.Rand) {
	members := []*killMember{g.join(ctx)}
	defer func() {
		for _, m := range members {
			g.end(m, false)
		}
	}()
	tick := time.NewTicker(groupChurnEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-churn.Done():
			<-ctx.Done()
			return
		}
		if len(members) == 1 || len(members) < groupMembersMax && rng.IntN(2) == 0 {
			members = append(members, g.join(ctx))
			continue
		}
		i := rng.IntN(len(members))
		g.end(members[i], rng.IntN(2) == 0)
		members = slices.Delete(members, i, i+1)
	}
}

func (g *killGroup) join(ctx context.Context) *killMember {
	ctx, stop := context.WithCancel(ctx)
	m := &killMember{stop: stop, done: make(chan struct{})}
	cl, err := kgo.NewClient(append([]kgo.Opt{kgo.SeedBrokers(g.brokers...), kgo.Dialer(m.dial),
		kgo.ConsumerGroup(g.name), kgo.ConsumeTopics("kill"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(),
		kgo.MetadataMinAge(50 * time.Millisecond),
		kgo.SessionTimeout(groupSession), kgo.HeartbeatInterval(200 * time.Millisecond),
		kgo.RebalanceTimeout(groupSession)}, g.opts...)...)
	if err != nil {
		panic("BUG: options of a member: " + err.Error())
	}
	m.Client = cl
	go func() {
		defer close(m.done)
		for ctx.Err() == nil {
			g.handle(ctx, m)
			m.AllowRebalance()
		}
	}()
	return m
}

// end stops a member, which either leaves the group or crashes.
func (g *killGroup) end(m *killMember, dies bool) {
	if dies {
		m.die()
	}
	m.stop()
	<-m.done
	m.CloseAllowingRebalance()
	g.mu.Lock()
	defer g.mu.Unlock()
	if dies {
		g.died++
	} else {
		g.left++
	}
}

// handle polls once, records the fetched offsets, and then commits them.
func (g *killGroup) handle(ctx context.Context, m *killMember) {
	got := m.PollFetches(ctx)
	g.mu.Lock()
	got.EachRecord(func(r *kgo.Record) {
		h := &g.handled[r.Partition]
		for int64(len(*h)) <= r.Offset {
			*h = append(*h, false)
		}
		if (*h)[r.Offset] {
			g.again++
		}
		(*h)[r.Offset] = true
	})
	g.mu.Unlock()
	said := m.UncommittedOffsets()
	m.CommitOffsetsSync(ctx, said,
		func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, resp *kmsg.OffsetCommitResponse, err error) {
			if err != nil {
				return // the records are processed again, unless a later commit succeeds
			}
			g.mu.Lock()
			defer g.mu.Unlock()
			for _, t := range resp.Topics {
				for _, p := range t.Partitions {
					if p.ErrorCode != 0 {
						g.refused++
					} else {
						g.answered(p.Partition, said[t.Topic][p.Partition].Offset)
					}
				}
			}
		})
}

// answered records an acknowledged commit. g.mu must be held.
func (g *killGroup) answered(partition int32, at int64) {
	now := time.Now()
	if !g.last.IsZero() {
		g.gap = max(g.gap, now.Sub(g.last))
	}
	g.last = now
	g.commits++
	g.committed[partition] = max(g.committed[partition], at)
	g.notify()
}

// notify wakes the goroutines in awaitCommitted. g.mu must be held.
func (g *killGroup) notify() {
	close(g.more)
	g.more = make(chan struct{})
}

// watch repeatedly fetches the group's committed offsets. For a group without members, it also commits the next offset,
// but only after it has fetched the previous offset, so that even a single lost commit is detected.
func (g *killGroup) watch(ctx context.Context) {
	cl, err := kgo.NewClient(kgo.SeedBrokers(g.brokers...))
	if err != nil {
		panic("BUG: options of a client: " + err.Error())
	}
	defer cl.Close()
	adm := kadm.NewClient(cl)
	tick := time.NewTicker(groupLookEvery)
	defer tick.Stop()
	for {
		if next, ok := g.look(ctx, adm); ok && g.opts == nil {
			var all kadm.Offsets
			all.AddOffset("kill", 0, next, -1)
			if adm.CommitAllOffsets(ctx, g.name, all) == nil {
				g.mu.Lock()
				g.answered(0, next)
				g.mu.Unlock()
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// look fetches the group's offsets and checks that none is below the offset known before the request. It returns the
// next offset to commit for partition 0.
func (g *killGroup) look(ctx context.Context, adm *kadm.Client) (next int64, ok bool) {
	g.mu.Lock()
	before := g.committed
	g.mu.Unlock()
	now, err := adm.FetchOffsets(ctx, g.name)
	if err != nil {
		return 0, false // the group has no coordinator at the moment
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.looks++
	for p, at := range before {
		read := int64(0) // 0 if nothing has been committed yet
		if o, ok := now.Lookup("kill", int32(p)); ok {
			if o.Err != nil {
				return 0, false
			}
			read = o.At
		}
		if read < at {
			g.t.Errorf("group %s, partition %d: %d was committed, and then %d", g.name, p, at, read)
		}
		g.committed[p] = max(g.committed[p], read)
	}
	g.notify()
	return g.committed[0] + 1, true
}

// awaitCommitted waits until the group's committed offsets have reached ends.
func (g *killGroup) awaitCommitted(ctx context.Context, ends [killPartitions]int64) {
	g.t.Helper()
	for {
		g.mu.Lock()
		behind, more := g.behind(ends), g.more
		g.mu.Unlock()
		if !behind {
			return
		}
		select {
		case <-more:
		case <-ctx.Done():
			g.t.Fatalf("group %s: committed %v of %v", g.name, g.committed, ends)
		}
	}
}

func (g *killGroup) behind(ends [killPartitions]int64) bool {
	for p, end := range ends {
		if g.committed[p] < end {
			return true
		}
	}
	return false
}

// verify checks that the group processed every acknowledged record and never stalled for long.
func (g *killGroup) verify(w *killWriter) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.t.Logf("group %s: %d commits, at most %v apart, %d refused, looked at %d times; %d members left, %d died, %d "+
		"records handled again",
		g.name, g.commits, ms(g.gap), g.refused, g.looks, g.left, g.died, g.again)
	if g.gap > groupGapMax {
		g.t.Errorf("group %s: no commit for %v", g.name, ms(g.gap))
	}
	if g.opts == nil {
		return
	}
	missed := 0
	for _, at := range w.at {
		if h := g.handled[at.part]; at.offset >= int64(len(h)) || !h[at.offset] {
			missed++
		}
	}
	if missed > 0 {
		g.t.Errorf("group %s: %d of %d acknowledged records were never handled", g.name, missed, w.acked)
	}
}
