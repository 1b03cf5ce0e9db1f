package coordinator

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator/coordinatortest"
	"dyno/engine/ids"
)

// bench is a shard under test, with its settings.
type bench struct {
	*Shard
	log    *coordinatortest.Log
	set    Settings
	topics map[string]TopicInfo // the topics that this node knows
	unsure error                // the error that Refresh returns, if any
	t      testing.TB

	offsetMemory, memberMemory Budget
	through                    Log // replaces the log, unless it is nil

	ids      int  // number of member ids issued
	oldLevel bool // The cluster's level does not allow groups with members of both protocols.
}

// pass advances the synctest bubble's clock by d.
func pass(d time.Duration) {
	time.Sleep(d)
	synctest.Wait() // let timers that are due at the same instant run
}

var topics = map[string]TopicInfo{"t": {ID: ids.TopicID{1}, Partitions: 4}, "u": {ID: ids.TopicID{2}, Partitions: 1}}

// inBubble runs f in a synctest bubble with a loaded shard. No request is still waiting when it returns.
func inBubble(t *testing.T, f func(b *bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t)
		b.open()
		defer func() { b.Close() }()
		f(b)
	})
}

func newBench(t testing.TB) *bench {
	return &bench{log: &coordinatortest.Log{}, t: t, topics: maps.Clone(topics),
		offsetMemory: Budget{Bytes: 1 << 40}, memberMemory: Budget{Bytes: 1 << 40},
		set: Settings{SessionMin: time.Second, SessionMax: time.Minute, InitialDelay: 3 * time.Second,
			MembersMax: 100, MetadataBytesMax: 100, Retention: time.Hour, ConsumerSession: 45 * time.Second,
			HeartbeatInterval: 5 * time.Second}}
}

// open reopens the shard from its log, as a new coordinator would.
func (b *bench) open() {
	b.start()
	synctest.Wait()
	if err := b.State(); err != nil {
		b.t.Fatal(err)
	}
}

// start is like open, but does not wait for the load.
func (b *bench) start() {
	if b.Shard != nil {
		b.Close()
	}
	b.Shard = Open(Config{Log: cmp.Or[Log](b.through, transactionalLog{b.log}),
		OffsetMemory: b.offsetMemory.Share(1), MemberMemory: b.memberMemory.Share(1),
		Settings: func() Settings { return b.set },
		NowMS:    func() int64 { return time.Now().UnixMilli() },
		Topics:   func(name string) (TopicInfo, bool) { i, ok := b.topics[name]; return i, ok },
		Migrates: func() bool { return !b.oldLevel },
		Refresh:  func(context.Context) error { return b.unsure },
		Version:  func() uint64 { return uint64(len(b.topics)) },
		PastMS:   func() (int64, bool) { return time.Now().UnixMilli(), true }, Barrier: true,
		Names: func() []string { return slices.Sorted(maps.Keys(b.topics)) },
		NewID: func() string { b.ids++; return fmt.Sprint(b.ids) }, Logger: slog.New(slog.DiscardHandler)})
}

// client simulates a client of the classic protocol.
type client struct {
	b          *bench
	id         string
	instance   *string
	topics     []string
	generation int32
	leader     bool
	part       string
	code       int16
}

func (b *bench) client(topics ...string) *client { return &client{b: b, topics: topics} }

func (c *client) request() *kmsg.JoinGroupRequest {
	r := kmsg.NewPtrJoinGroupRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.ProtocolType = 9, "g", c.id, c.instance, "consumer"
	r.SessionTimeoutMillis, r.RebalanceTimeoutMillis = 10_000, 30_000
	said := kmsg.ConsumerMemberMetadata{Version: 2, Topics: c.topics, Generation: c.generation}
	r.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: "range", Metadata: said.AppendTo(nil)}}
	return r
}

// join joins and syncs. As the leader, it uses each member's id as that member's assignment.
func (c *client) join() {
	gone := make(chan struct{})
	resp := c.b.Join(gone, c.request(), Client{ID: "c", Host: "/127.0.0.1"})
	if resp.ErrorCode == codeMemberIDRequired {
		c.id = resp.MemberID
		resp = c.b.Join(gone, c.request(), Client{ID: "c", Host: "/127.0.0.1"})
	}
	if c.code = resp.ErrorCode; c.code != codeNone {
		return
	}
	c.id, c.generation, c.leader = resp.MemberID, resp.Generation, resp.LeaderID == resp.MemberID
	s := kmsg.NewPtrSyncGroupRequest()
	s.Version, s.Group, s.MemberID, s.InstanceID, s.Generation = 5, "g", c.id, c.instance, c.generation
	if c.leader && !resp.SkipAssignment {
		for _, m := range resp.Members {
			s.GroupAssignment = append(s.GroupAssignment,
				kmsg.SyncGroupRequestGroupAssignment{MemberID: m.MemberID, MemberAssignment: []byte(m.MemberID)})
		}
	}
	got := c.b.Sync(gone, s)
	c.code, c.part = got.ErrorCode, string(got.MemberAssignment)
}

func (c *client) heartbeat() int16 {
	r := kmsg.NewPtrHeartbeatRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.Generation = 4, "g", c.id, c.instance, c.generation
	return c.b.Heartbeat(r).ErrorCode
}

func (c *client) leave() int16 {
	r := kmsg.NewPtrLeaveGroupRequest()
	r.Version, r.Group = 5, "g"
	r.Members = []kmsg.LeaveGroupRequestMember{{MemberID: c.id, InstanceID: c.instance}}
	return c.b.Leave(r).Members[0].ErrorCode
}

func (c *client) commit(topic string, partition int32, at int64) int16 {
	r := kmsg.NewPtrOffsetCommitRequest()
	r.Version, r.Group, r.MemberID, r.InstanceID, r.Generation = 9, "g", c.id, c.instance, c.generation
	if c.id == "" {
		r.Generation = -1
	}
	p := kmsg.NewOffsetCommitRequestTopicPartition()
	p.Partition, p.Offset = partition, at
	r.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{p}}}
	return c.b.Commit(c.b.t.Context(), r).Topics[0].Partitions[0].ErrorCode
}

// read returns a committed offset, or -1 if there is none.
func (b *bench) read(topic string, partition int32) int64 {
	got := b.Offsets(b.t.Context(), &kmsg.OffsetFetchRequestGroup{Group: "g", MemberEpoch: -1,
		Topics: []kmsg.OffsetFetchRequestGroupTopic{{Topic: topic, Partitions: []int32{partition}}}})
	if got.ErrorCode != codeNone {
		b.t.Fatalf("offsets: code %d", got.ErrorCode)
	}
	return got.Topics[0].Partitions[0].Offset
}

// together makes the clients join concurrently, and waits until all have their assignments.
func together(list ...*client) {
	var all sync.WaitGroup
	for _, c := range list {
		all.Go(c.join)
	}
	all.Wait()
}

func (b *bench) stable(generation int32, list ...*client) {
	b.t.Helper()
	leaders := 0
	for _, c := range list {
		if c.code != codeNone || c.generation != generation || c.part != c.id || c.heartbeat() != codeNone {
			b.t.Errorf("%s: code %d, generation %d, assignment %q, heartbeat %d", c.id, c.code, c.generation, c.part,
				c.heartbeat())
		}
		if c.leader {
			leaders++
		}
	}
	if leaders != 1 {
		b.t.Errorf("got %d leaders, want 1", leaders)
	}
}

func TestMembersComeAndGo(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two, three := b.client("t"), b.client("t"), b.client("t")
		begun := time.Now()
		together(one, two)
		if took := time.Since(begun); took != 6*time.Second { // the initial delay, extended once for the second member
			t.Errorf("the first generation took %v", took)
		}
		b.stable(1, one, two)

		var third sync.WaitGroup
		third.Go(three.join)
		synctest.Wait()
		if one.heartbeat() != codeRebalancing || two.heartbeat() != codeRebalancing {
			t.Error("members were not notified of the rebalance")
		}
		together(one, two)
		third.Wait()
		b.stable(2, one, two, three)

		if code := two.leave(); code != codeNone {
			t.Errorf("leave: code %d", code)
		}
		together(one, three)
		b.stable(3, one, three)
		if two.heartbeat() != codeUnknownMember {
			t.Error("a member that left is still in the group")
		}

		pass(9 * time.Second) // on the bubble's clock
		if one.heartbeat() != codeNone {
			t.Error("heartbeat failed")
		}
		pass(2 * time.Second)
		if one.heartbeat() != codeRebalancing || three.heartbeat() != codeUnknownMember {
			t.Error("a member without heartbeats did not expire")
		}
		one.join()
		b.stable(4, one)
	})
}

func TestStaticMemberComesBack(t *testing.T) {
	inBubble(t, func(b *bench) {
		name := "i"
		one, two := b.client("t"), b.client("t")
		one.instance = &name
		together(one, two)
		b.stable(1, one, two)
		again := b.client("t")
		again.instance = &name
		again.join()
		if again.code != codeNone || again.generation != 1 || again.part != one.part || two.heartbeat() != codeNone {
			t.Errorf("%+v: replacing a static member disturbed the group", again)
		}
		if code := one.heartbeat(); code != codeFencedInstance {
			t.Errorf("the replaced member got code %d", code)
		}
		other := b.client("t", "u") // a different subscription forces a rebalance
		other.instance = &name
		var wait sync.WaitGroup
		wait.Go(other.join)
		synctest.Wait()
		if two.heartbeat() != codeRebalancing {
			t.Error("a changed subscription caused no rebalance")
		}
		two.join()
		wait.Wait()
		b.stable(2, other, two)
	})
}

// TestLongNames checks that a new coordinator loads a group whose members have very long names, and the other groups
// too.
func TestLongNames(t *testing.T) {
	inBubble(t, func(b *bench) {
		name := strings.Repeat("x", 32_750) // with its suffix, the member id would exceed stringBytesMax
		one := b.client("t")
		one.instance = &name
		one.join()
		b.open()
		b.stable(1, one)
	})
}

// TestMemberToBe checks that a client that gets a member id and never joins does not affect an empty group.
func TestMemberToBe(t *testing.T) {
	inBubble(t, func(b *bench) {
		one := b.client("t")
		one.join()
		if one.commit("t", 0, 5) != codeNone {
			t.Fatal("commit failed")
		}
		for range 12 * 50 { // 50 of the 60 minutes of offset retention
			pass(5 * time.Second)
			one.heartbeat()
		}
		one.leave()
		pass(20 * time.Minute)
		got := b.Join(make(chan struct{}), b.client("t").request(), Client{ID: "c", Host: "/127.0.0.1"})
		if got.ErrorCode != codeMemberIDRequired {
			t.Fatalf("join: code %d", got.ErrorCode)
		}
		if err := b.expire(); err != nil {
			t.Fatal(err)
		}
		if at := b.read("t", 0); at != 5 {
			t.Errorf("offset of a group that has been empty for 20 minutes is %d, want 5", at)
		}
		if code := b.client().commit("t", 0, 6); code != codeNone {
			t.Errorf("a commit without a member: code %d", code)
		}
		if code := b.Delete(b.t.Context(), "g"); code != codeNone {
			t.Errorf("delete: code %d", code)
		}
	})
}

// TestMemberWithoutItsPart checks that a member that joins and sends heartbeats but never syncs is removed, so that
// other members get its partitions.
func TestMemberWithoutItsPart(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, idle := b.client("t"), b.client("t")
		var wait sync.WaitGroup
		wait.Go(one.join) // the first member leads and submits the assignment
		synctest.Wait()
		wait.Go(func() {
			gone := make(chan struct{})
			idle.id = b.Join(gone, idle.request(), Client{ID: "c", Host: "/127.0.0.1"}).MemberID
			idle.generation = b.Join(gone, idle.request(), Client{ID: "c", Host: "/127.0.0.1"}).Generation
		})
		wait.Wait()
		for range 40 {
			pass(time.Second)
			one.heartbeat()
			idle.heartbeat()
		}
		one.join()
		b.stable(2, one)
		if code := idle.heartbeat(); code != codeUnknownMember {
			t.Errorf("the member that never synced is still in the group: code %d", code)
		}
	})
}

// TestNextCoordinatorGoesOn checks that a new coordinator recovers members and offsets from the log.
func TestNextCoordinatorGoesOn(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.client("t"), b.client("t")
		together(one, two)
		if one.commit("t", 1, 7) != codeNone || one.commit("t", 1, 8) != codeNone || two.commit("t", 2, 9) != codeNone {
			t.Fatal("commit failed")
		}
		b.open()
		b.stable(1, one, two)
		if b.read("t", 1) != 8 || b.read("t", 2) != 9 || b.read("t", 3) != -1 {
			t.Error("offsets are lost")
		}
		pass(11 * time.Second) // neither member sends a heartbeat
		if one.heartbeat() != codeUnknownMember {
			t.Error("the new coordinator did not expire members without heartbeats")
		}
		if b.read("t", 1) != 8 {
			t.Error("offsets were deleted when the members expired")
		}
	})
}

// TestOffsetsGoWithTheirTopic checks that a re-created topic does not inherit offsets. Offsets of a deleted topic are
// deleted, but not while this node's metadata is stale and the topic may be new.
func TestOffsetsGoWithTheirTopic(t *testing.T) {
	inBubble(t, func(b *bench) {
		if b.client().commit("t", 0, 5) != codeNone || b.client().commit("u", 0, 7) != codeNone {
			t.Fatal("commit failed")
		}
		b.topics["t"] = TopicInfo{ID: ids.TopicID{9}, Partitions: 4}
		for range 2 {
			if at := b.read("t", 0); at != -1 {
				t.Errorf("the new topic inherited offset %d from the old topic", at)
			}
			b.open() // the next coordinator
		}
		pass(2 * housekeepInterval)
		delete(b.topics, "u")
		b.unsure = errors.New("no majority")
		b.open()
		pass(2 * housekeepInterval)
		if at := b.read("u", 0); at != 7 {
			t.Errorf("offset of a topic that may be new is %d, want 7", at)
		}
		b.unsure = nil
		b.read("u", 0) // makes the shard refresh its topics
		pass(2 * housekeepInterval)
		if kept := b.Stats().Offsets; kept != 0 {
			t.Errorf("%d offsets of deleted topics are kept", kept)
		}
	})
}

// TestNothingIsToldBeforeItIsCommitted checks that neither an assignment nor an offset is returned before it is
// committed.
func TestNothingIsToldBeforeItIsCommitted(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.log.Hold(true)
		one := b.client("t")
		var wait sync.WaitGroup
		wait.Go(one.join)
		pass(time.Minute)
		if one.part != "" {
			t.Error("an assignment was returned before its commit")
		}
		b.log.Release()
		wait.Wait()
		b.stable(1, one)
		const nothing = -9
		code, read := int16(nothing), int64(nothing)
		wait.Go(func() { code = one.commit("t", 0, 5) })
		synctest.Wait()
		wait.Go(func() { read = b.read("t", 0) })
		synctest.Wait()
		if code != nothing || read != nothing { // an older offset would make the next owner repeat records
			t.Errorf("answered before the commit: commit code %d, offset %d", code, read)
		}
		b.log.Release()
		wait.Wait()
		if code != codeNone || read != 5 {
			t.Errorf("commit: %d, read %d", code, read)
		}
	})
}

// TestLostLeadership checks that waiting and new requests get NOT_COORDINATOR after leadership is lost.
func TestLostLeadership(t *testing.T) {
	inBubble(t, func(b *bench) {
		one, two := b.client("t"), b.client("t")
		one.join()
		var wait sync.WaitGroup
		wait.Go(two.join)
		synctest.Wait()
		b.log.Lose()
		got := b.Offsets(b.t.Context(), &kmsg.OffsetFetchRequestGroup{Group: "g", MemberEpoch: -1})
		if got.ErrorCode != codeNotCoordinator {
			t.Errorf("fetch of possibly stale offsets: got code %d", got.ErrorCode)
		}
		if code := one.commit("t", 0, 1); code != codeNotCoordinator {
			t.Errorf("commit: code %d", code)
		}
		wait.Wait()
		if two.code != codeNotCoordinator || one.heartbeat() != codeNotCoordinator || !errors.Is(b.State(), ErrLost) {
			t.Errorf("join %d, heartbeat %d, %v", two.code, one.heartbeat(), b.State())
		}
	})
}

// TestLogStaysSmall checks that compaction truncates the log and keeps all live records.
func TestLogStaysSmall(t *testing.T) {
	inBubble(t, func(b *bench) {
		one := b.client("t")
		one.join()
		one.commit("t", 3, 33)
		for i := range int64(10_000) {
			if code := one.commit("t", 0, i); code != codeNone {
				t.Fatalf("commit %d: %d", i, code)
			}
		}
		b.log.Hold(true) // keep one commit pending during the compaction
		var wait sync.WaitGroup
		wait.Go(func() { one.commit("t", 1, 11) })
		synctest.Wait()
		b.log.Hold(false)
		for range 7 {
			pass(9 * time.Second)
			if code := one.heartbeat(); code != codeNone {
				t.Fatal(code)
			}
		}
		wait.Wait()
		if size := b.log.Bytes(); size > 4096 {
			t.Errorf("the log holds %d bytes", size)
		}
		b.open()
		if b.read("t", 0) != 9_999 || b.read("t", 1) != 11 || b.read("t", 3) != 33 || one.heartbeat() != codeNone {
			t.Errorf("state lost in compaction: offsets %d, %d, %d, heartbeat %d", b.read("t", 0), b.read("t", 1),
				b.read("t", 3), one.heartbeat())
		}
	})
}

// TestLostShardCutsNothing checks that a compaction fails if the shard stops in the middle. The shard then has no
// groups left to rewrite, but has not rewritten them all.
func TestLostShardCutsNothing(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.client("t").commit("t", 0, 5)
		b.stop()
		for _, names := range [][]string{nil, {"g"}} {
			if _, _, err := b.rewrite(b.t.Context(), names); !errors.Is(err, ErrLost) {
				t.Errorf("%v: %v", names, err)
			}
		}
	})
}
