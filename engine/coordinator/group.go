package coordinator

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// phase is the state of a group in the classic rebalance protocol.
type phase int8

const (
	empty      phase = iota // the group has no members, but may have committed offsets
	joining                 // members are joining the next generation
	completing              // the generation has begun, and members wait for the leader's assignment
	stable
)

// String returns Kafka's name for the phase.
func (p phase) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[p]
}

// group is one consumer group. The shard's mutex guards all fields. Its maps are nil until they are needed.
type group struct {
	name    string
	offsets offsetTable // the committed offsets
	// unwritten holds the newest offset or tombstone of each partition that has a pending append.
	unwritten  map[topicPartition]*offset
	staged     map[topicPartition][]stagedOffset // the offsets of open transactions, in log order
	staging    int                               // the pending appends of such offsets
	committing int                               // the pending appends of other offsets, and of tombstones
	// retained keeps the group until it is deleted or expires, even if it has no log record (as Kafka does).
	retained bool

	phase      phase
	kind       string // protocol type, such as "consumer" or "connect"; empty if the group only has offsets
	protocol   string // the assignment protocol of this generation, which all members support
	generation int32
	leader     string // id of the member that assigns the partitions
	sinceMS    int64  // when the group became empty
	members    map[string]*member
	instances  map[string]string    // member ids of static members, by instance id
	pending    map[string]time.Time // expiry times of member ids that were issued but have not joined yet

	// These two fields spare most JoinGroup requests a visit of all members.
	shared  string  // a protocol that all classic members support, or empty
	awaited *member // a member that had not joined at the last check, or nil

	joinDeadline time.Time         // end of the joining phase
	delayLeft    time.Duration     // how much longer the first rebalance may wait for more members
	grown        bool              // a member joined since the first rebalance last began or extended its wait
	initial      bool              // this is an empty group's first rebalance, which waits for more members
	planned      map[string][]byte // the leader's assignment by member id, kept until it is committed
	syncDeadline time.Time         // members must send SyncGroup by this time
	stored       []byte            // the group metadata record last submitted to the log, or nil

	// The following fields hold the state of the consumer protocol; see consumer_heartbeat.go. The instances and kind
	// fields above are used by both protocols.
	consumers     map[string]*consumer
	epoch         int32                  // the group's current epoch
	savedEpoch    int32                  // the epoch last submitted to the log
	assignedEpoch int32                  // the epoch for which the target assignments were computed
	topics        map[string]TopicInfo   // the subscribed topics, as last resolved from the metadata
	topicNames    map[ids.TopicID]string // the names of these topics; see topicName
	owners        map[partitionID]int32  // how many members hold or revoke each partition; see taken
	assignedAt    time.Time              // when the target assignments were computed
	assignor      string
	version       uint64          // value of Config.Version when the subscribed topics were resolved
	writing       int             // number of pending appends
	waiting       []chan<- int16  // requests that wait for the pending appends
	failed        error           // error of a failed append; kept until the waiting requests are notified
	ahead         bool            // the group has changes in memory that the log lacks
	dropped       map[string]bool // ids of removed members whose tombstones may be missing from the log

	measured  int // the bytes that are charged for the members
	heapIndex int // index in the deadline heap, or -1
	due       time.Time
}

// member is a member of a classic group.
type member struct {
	id         string
	instance   *string // instance id of a static member, or nil
	client     Client
	session    time.Duration // session timeout
	rebalance  time.Duration // rebalance timeout: the time allowed for rejoining
	protocols  []kmsg.JoinGroupRequestProtocol
	assignment []byte

	lastSeen  time.Time       // time of the last request; the session timeout runs from then
	joining   chan joinResult // capacity 1; non-nil while a JoinGroup request waits
	syncing   chan syncResult // capacity 1; non-nil while a SyncGroup request waits
	hasSynced bool            // the group expects no SyncGroup from this member in this generation
}

// joinResult is the result of a JoinGroup request, and syncResult is the result of a SyncGroup request.
type joinResult struct {
	code           int16
	id, leader     string
	generation     int32
	kind, protocol string
	skip           bool // the group leader has restarted and must not compute a new assignment
	members        []kmsg.JoinGroupResponseMember
	committed      <-chan int16 // if not nil, the response is delayed until this channel reports a commit
}

type syncResult struct {
	code           int16
	kind, protocol string
	assignment     []byte
	committed      <-chan int16 // if not nil, the response is delayed until this channel reports a commit
}

func (m *member) answerJoin(a joinResult) {
	if m.joining != nil {
		a.id = m.id
		m.joining <- a
		m.joining = nil
	}
}

func (m *member) answerSync(a syncResult) {
	if m.syncing != nil {
		m.syncing <- a
		m.syncing = nil
	}
}

// waits reports whether the member is waiting for a JoinGroup or SyncGroup response. A waiting member cannot send
// heartbeats.
func (m *member) waits() bool { return m.joining != nil || m.syncing != nil }

// same reports whether the given protocols equal the member's current protocols, including their metadata.
func (m *member) same(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && slices.Equal(a.Metadata, b.Metadata)
	})
}

// sameSubscription reports whether two values of a member's protocol metadata describe the same subscription. For the
// protocol type "consumer", it compares only the topics and ignores fields such as the owned partitions.
func sameSubscription(kind string, one, other []byte) bool {
	var a, b kmsg.ConsumerMemberMetadata
	if kind != kindConsumer || a.ReadFrom(one) != nil || b.ReadFrom(other) != nil {
		return string(one) == string(other)
	}
	slices.Sort(a.Topics)
	slices.Sort(b.Topics)
	return slices.Equal(a.Topics, b.Topics)
}

// metadata returns the metadata that the member sent for a protocol.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// supportedByAll returns a function that reports whether all classic members support a protocol.
func (g *group) supportedByAll() func(kmsg.JoinGroupRequestProtocol) bool {
	members, supporters := len(g.members), map[string]int{}
	for _, m := range g.members {
		for _, p := range m.protocols {
			supporters[p.Name]++
		}
	}
	for _, m := range g.consumers {
		if m.classic != nil {
			members++
			for _, p := range m.classic.Protocols {
				supporters[p.Name]++
			}
		}
	}
	return func(p kmsg.JoinGroupRequestProtocol) bool { return supporters[p.Name] == members }
}

// isCompatible reports whether a member with this protocol type and these protocols may join. The new member must share
// at least one protocol with all existing members.
func (g *group) isCompatible(kind string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	return (len(g.members) == 0 || g.kind == kind) && g.sharesProtocol(protocols)
}

// sharesProtocol reports whether all classic members support one of the given protocols. Every classic member passes
// this check when it joins, so g.shared stays valid.
func (g *group) sharesProtocol(protocols []kmsg.JoinGroupRequestProtocol) bool {
	isShared := func(p kmsg.JoinGroupRequestProtocol) bool { return p.Name == g.shared }
	if g.shared != "" && slices.ContainsFunc(protocols, isShared) {
		return true
	}
	i := slices.IndexFunc(protocols, g.supportedByAll())
	if i >= 0 {
		g.shared = protocols[i].Name
	}
	return i >= 0
}

// allJoined reports whether every member waits for the next generation.
func (g *group) allJoined() bool {
	if m := g.awaited; m != nil && m.joining == nil && g.members[m.id] == m {
		return false
	}
	g.awaited = nil
	for _, m := range g.members {
		if m.joining == nil {
			g.awaited = m
			return false
		}
	}
	return true
}

// selectProtocol considers the protocols that all members support, and returns the one that most members prefer. Ties
// are broken by name. Source: Kafka's ClassicGroup.selectProtocol.
func (g *group) selectProtocol() (best string) {
	common, votes := g.supportedByAll(), map[string]int{}
	for _, m := range g.members {
		i := slices.IndexFunc(m.protocols, common)
		if i >= 0 {
			votes[m.protocols[i].Name]++
		}
	}
	for name, n := range votes {
		if n > votes[best] || n == votes[best] && name < best {
			best = name
		}
	}
	return best
}

// rebalanceTimeout returns the longest rebalance timeout of any member.
func (g *group) rebalanceTimeout() (most time.Duration) {
	for _, m := range g.members {
		most = max(most, m.rebalance)
	}
	return most
}

// byID returns the members sorted by id.
func (g *group) byID() []*member {
	return slices.SortedFunc(maps.Values(g.members), func(a, b *member) int { return strings.Compare(a.id, b.id) })
}

// waitsForSync reports whether the group still expects a SyncGroup request from any member in this generation.
func (g *group) waitsForSync() bool {
	for _, m := range g.members {
		if !m.hasSynced {
			return true
		}
	}
	return false
}

// record encodes the group's metadata record for the log. The record describes either a stable or an empty group.
func (g *group) record(nowMS int64) []byte {
	v := kmsg.GroupMetadataValue{Version: groupVersion, ProtocolType: g.kind, Generation: g.generation,
		CurrentStateTimestamp: nowMS}
	if len(g.members) > 0 {
		v.Protocol, v.Leader = &g.protocol, &g.leader
	}
	for _, m := range g.byID() {
		part := m.assignment
		if g.planned != nil {
			part = g.planned[m.id]
		}
		v.Members = append(v.Members, kmsg.GroupMetadataValueMember{
			MemberID: m.id, InstanceID: m.instance, ClientID: m.client.ID, ClientHost: m.client.Host,
			RebalanceTimeoutMillis: int32(m.rebalance.Milliseconds()),
			SessionTimeoutMillis:   int32(m.session.Milliseconds()),
			Subscription:           m.metadata(g.protocol),
			Assignment:             part,
		})
	}
	return v.AppendTo(nil)
}

// restore sets the group's state from its metadata record, and keeps a reference to the record's bytes.
func (g *group) restore(record []byte) error {
	var v kmsg.GroupMetadataValue
	if err := v.ReadFrom(record); err != nil {
		return fmt.Errorf("%w: decode group %q: %w", errRecord, g.name, err)
	}
	if v.Version >= groupVersionLong && v.AppendTo(nil) == nil {
		return fmt.Errorf("%w: group %q has a string of more than %d bytes", errRecord, g.name, stringBytesMax)
	}
	g.stored = record
	g.phase = empty
	g.kind = v.ProtocolType
	g.generation = v.Generation
	g.sinceMS = v.CurrentStateTimestamp
	g.members = nil
	g.instances = nil
	g.protocol = ""
	g.leader = ""
	if v.Protocol != nil {
		g.protocol = *v.Protocol
	}
	if v.Leader != nil {
		g.leader = *v.Leader
	}
	for i := range v.Members {
		r := &v.Members[i]
		m := &member{id: r.MemberID, instance: r.InstanceID, client: Client{ID: r.ClientID, Host: r.ClientHost},
			assignment: r.Assignment, hasSynced: true,
			session: millis(r.SessionTimeoutMillis), rebalance: millis(r.RebalanceTimeoutMillis),
			protocols: []kmsg.JoinGroupRequestProtocol{{Name: g.protocol, Metadata: r.Subscription}}}
		put(&g.members, m.id, m)
		if m.instance != nil {
			put(&g.instances, *m.instance, m.id)
		}
		g.phase = stable
	}
	// Drop any state of the consumer protocol. After a downgrade to the classic protocol, the tombstones for that state
	// may be missing from the log.
	if g.phase == stable {
		for id := range g.consumers {
			put(&g.dropped, id, true)
		}
		g.consumers = nil
		g.epoch, g.savedEpoch = 0, 0
	}
	return nil
}

// dropMembers removes a group's classic members. It is called when the shard loads a record that deletes the group or
// upgrades it to the consumer protocol.
func (g *group) dropMembers() {
	for id, m := range g.members {
		if m.instance != nil && g.consumers[id] == nil && g.instances[*m.instance] == id {
			delete(g.instances, *m.instance)
		}
		g.stored = nil
	}
	clear(g.members)
	g.phase = empty
}

// blank reports whether the group has no state and can be dropped from memory.
func (g *group) blank() bool {
	inUse := !g.vacant() || len(g.pending) > 0 || g.retained
	hasRecords := len(g.offsets) > 0 || g.stored != nil || g.savedEpoch != 0
	hasPendingWrites := len(g.staged)+g.staging+g.committing != 0
	return !inUse && !hasRecords && !hasPendingWrites
}

// vacant reports whether the group has no members. Clients that got a member id but have not joined do not count.
func (g *group) vacant() bool { return g.phase == empty && len(g.consumers) == 0 }

// start restarts the timeouts of a group that was loaded from the log.
func (g *group) start(now time.Time) {
	for _, m := range g.members {
		m.lastSeen = now
	}
	for _, m := range g.consumers {
		m.lastSeen = now
		if len(m.revoking) > 0 {
			m.deadline = now.Add(m.rebalance)
		}
	}
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }
