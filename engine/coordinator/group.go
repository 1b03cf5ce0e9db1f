package coordinator

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// phase is where a group is in the life of a generation.
type phase int8

const (
	empty      phase = iota // without members, perhaps with offsets
	joining                 // members come for the next generation
	completing              // they have its number, and wait for the leader's assignment
	stable
)

// String is Kafka's name of it.
func (p phase) String() string {
	return [...]string{"Empty", "PreparingRebalance", "CompletingRebalance", "Stable"}[p]
}

// group is one consumer group. All of it is guarded by the shard's mutex.
type group struct {
	name    string
	offsets map[place]*kept
	lingers bool // As in Kafka, the group exists even without a record, until it is deleted or expires.

	phase      phase
	kind       string // protocol type: "consumer", "connect"; "" of a group that only has offsets
	protocol   string // that all members of the generation speak
	generation int32
	leader     string // member who assigns
	sinceMS    int64  // of the phase, where it is empty
	members    map[string]*member
	instances  map[string]string    // static members: their ids by instance
	pending    map[string]time.Time // ids that were given out and not used yet, until when

	gather  time.Time // joining: until when
	more    time.Duration
	grown   bool              // a member came since gather was set; only while first
	first   bool              // joining, out of an empty group: others are waited for
	planned map[string][]byte // completing: what the leader said, until it is committed
	sync    time.Time         // completing: until when members have to ask for their part
	stored  []byte            // the group's record that was handed to the log last; nil: none

	// By the consumer protocol; see consumer.go. instances and kind are used by both.
	consumers     map[string]*consumer
	epoch         int32                // of the group
	savedEpoch    int32                // in the log
	assignedEpoch int32                // that the members' targets are of
	topics        map[string]TopicInfo // that members read, as of then
	assignor      string
	version       uint64          // of the topics that there were, as of then
	writing       int             // batches on their way to the log
	waiting       []chan<- int16  // heartbeats that hear of the last of them
	failed        error           // of one of them
	ahead         bool            // the log lacks something
	dropped       map[string]bool // members whose deletion it may lack

	place int // in the agenda, -1: not there
	due   time.Time
}

// member is one member by the classic protocol.
type member struct {
	id        string
	instance  *string // of a static member
	client    Client
	session   time.Duration // it is gone after so long without a word
	rebalance time.Duration // the most time that it takes to join again
	protocols []kmsg.JoinGroupRequestProtocol
	part      []byte // its assignment

	seen    time.Time   // it said something
	joining chan joined // capacity 1; it waits for the generation; nil: it does not
	syncing chan synced // capacity 1; it waits for its assignment; nil: it does not
	asked   bool        // for its part of this generation
}

// joined answers JoinGroup, synced SyncGroup.
type joined struct {
	code           int16
	id, leader     string
	generation     int32
	kind, protocol string
	skip           bool // a leader that came back has nothing to assign
	members        []kmsg.JoinGroupResponseMember
	committed      <-chan int16 // If it is not nil, the answer waits for the log.
}

type synced struct {
	code           int16
	kind, protocol string
	part           []byte
	committed      <-chan int16 // If it is not nil, the answer waits for the log.
}

func (m *member) answerJoin(a joined) {
	if m.joining != nil {
		a.id = m.id
		m.joining <- a
		m.joining = nil
	}
}

func (m *member) answerSync(a synced) {
	if m.syncing != nil {
		m.syncing <- a
		m.syncing = nil
	}
}

// waits says that the member cannot say anything: it waits for an answer.
func (m *member) waits() bool { return m.joining != nil || m.syncing != nil }

// same says whether a member came back with what it had.
func (m *member) same(protocols []kmsg.JoinGroupRequestProtocol) bool {
	return slices.EqualFunc(m.protocols, protocols, func(a, b kmsg.JoinGroupRequestProtocol) bool {
		return a.Name == b.Name && slices.Equal(a.Metadata, b.Metadata)
	})
}

// reads says whether a member wants to read the same as another one, by what each said with a protocol. Clients also tell what they had, and in
// which generation.
func reads(kind string, one, other []byte) bool {
	var a, b kmsg.ConsumerMemberMetadata
	if kind != kindConsumer || a.ReadFrom(one) != nil || b.ReadFrom(other) != nil {
		return string(one) == string(other)
	}
	slices.Sort(a.Topics)
	slices.Sort(b.Topics)
	return slices.Equal(a.Topics, b.Topics)
}

// metadata is what the member said with a protocol.
func (m *member) metadata(protocol string) []byte {
	for _, p := range m.protocols {
		if p.Name == protocol {
			return p.Metadata
		}
	}
	return nil
}

// common are the protocols that all members speak.
func (g *group) common() map[string]bool {
	speakers, all := map[string]int{}, map[string]bool{}
	for _, m := range g.members {
		for _, p := range m.protocols {
			speakers[p.Name]++
		}
	}
	for name, n := range speakers {
		if n == len(g.members) {
			all[name] = true
		}
	}
	return all
}

// speaks says whether a member that speaks protocols can be in the group: all have one in common.
func (g *group) speaks(kind string, protocols []kmsg.JoinGroupRequestProtocol) bool {
	if len(g.members) == 0 {
		return true
	}
	all := g.common()
	return g.kind == kind && slices.ContainsFunc(protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return all[p.Name] })
}

// choose is the protocol that most members like best among those that all speak; of equals the
// first by name. Source: Kafka's ClassicGroup.selectProtocol.
func (g *group) choose() (best string) {
	all, votes := g.common(), map[string]int{}
	for _, m := range g.members {
		if i := slices.IndexFunc(m.protocols, func(p kmsg.JoinGroupRequestProtocol) bool { return all[p.Name] }); i >= 0 {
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

// patience is how long the slowest member may need to come again.
func (g *group) patience() (most time.Duration) {
	for _, m := range g.members {
		most = max(most, m.rebalance)
	}
	return most
}

// byID lists the members in the order of their ids.
func (g *group) byID() []*member {
	list := make([]*member, 0, len(g.members))
	for _, m := range g.members {
		list = append(list, m)
	}
	slices.SortFunc(list, func(a, b *member) int { return strings.Compare(a.id, b.id) })
	return list
}

// next is when time will do something to the group.
func (g *group) next(session time.Duration) (at time.Time, ok bool) {
	earlier := func(t time.Time) {
		if !ok || t.Before(at) {
			at, ok = t, true
		}
	}
	for _, m := range g.members {
		if !m.waits() {
			earlier(m.seen.Add(m.session))
		}
	}
	for _, m := range g.consumers {
		earlier(m.seen.Add(m.sessionOr(session)))
		if !m.revoke.IsZero() {
			earlier(m.revoke)
		}
	}
	for _, until := range g.pending {
		earlier(until)
	}
	switch g.phase {
	case joining:
		earlier(g.gather)
	case completing:
		earlier(g.sync)
	case stable:
		if g.waitsForSync() {
			earlier(g.sync)
		}
	}
	return at, ok
}

// waitsForSync says that a member has not asked for its part of the generation.
func (g *group) waitsForSync() bool {
	for _, m := range g.members {
		if !m.asked {
			return true
		}
	}
	return false
}

// record is the group as it is kept: the generation that is stable, or an empty one.
func (g *group) record(nowMS int64) []byte {
	v := kmsg.GroupMetadataValue{Version: groupVersion, ProtocolType: g.kind, Generation: g.generation, CurrentStateTimestamp: nowMS}
	if len(g.members) > 0 {
		v.Protocol, v.Leader = &g.protocol, &g.leader
	}
	longest := max(len(g.kind), len(g.protocol), len(g.leader))
	for _, m := range g.byID() {
		part := m.part
		if g.planned != nil {
			part = g.planned[m.id]
		}
		v.Members = append(v.Members, kmsg.GroupMetadataValueMember{
			MemberID: m.id, InstanceID: m.instance, ClientID: m.client.ID, ClientHost: m.client.Host,
			RebalanceTimeoutMillis: int32(m.rebalance.Milliseconds()), SessionTimeoutMillis: int32(m.session.Milliseconds()),
			Subscription: m.metadata(g.protocol), Assignment: part,
		})
		longest = max(longest, len(m.id), len(m.client.ID), len(*cmp.Or(m.instance, new(string))))
	}
	if longest > math.MaxInt16 {
		v.Version = groupVersionLong
	}
	return v.AppendTo(nil)
}

// restore makes the group what its record says, which is kept.
func (g *group) restore(record []byte) error {
	var v kmsg.GroupMetadataValue
	if err := v.ReadFrom(record); err != nil {
		return fmt.Errorf("%w: a group: %w", errRecord, err)
	}
	g.stored = record
	g.phase, g.kind, g.generation, g.sinceMS = empty, v.ProtocolType, v.Generation, v.CurrentStateTimestamp
	g.members, g.instances, g.protocol, g.leader = map[string]*member{}, map[string]string{}, "", ""
	if v.Protocol != nil {
		g.protocol = *v.Protocol
	}
	if v.Leader != nil {
		g.leader = *v.Leader
	}
	for i := range v.Members {
		r := &v.Members[i]
		m := &member{id: r.MemberID, instance: r.InstanceID, client: Client{r.ClientID, r.ClientHost}, part: r.Assignment, asked: true,
			session: millis(r.SessionTimeoutMillis), rebalance: millis(r.RebalanceTimeoutMillis),
			protocols: []kmsg.JoinGroupRequestProtocol{{Name: g.protocol, Metadata: r.Subscription}}}
		g.members[m.id] = m
		if m.instance != nil {
			g.instances[*m.instance] = m.id
		}
		g.phase = stable
	}
	if g.phase == stable { // The record of a downgrade may have failed.
		clear(g.consumers)
		g.epoch, g.savedEpoch = 0, 0
	}
	return nil
}

// dropMembers applies a record that ends the classic members of a group: the group was deleted or upgraded.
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

// blank says that nothing is known of the group.
func (g *group) blank() bool {
	return g.vacant() && len(g.pending) == 0 && len(g.offsets) == 0 && g.stored == nil && g.savedEpoch == 0 &&
		!g.lingers
}

// vacant says that the group has no members. One that was given its id, and has not come with it, is none yet.
func (g *group) vacant() bool { return g.phase == empty && len(g.consumers) == 0 }

// start has the time of a group that was read from the log run from now on.
func (g *group) start(now time.Time) {
	for _, m := range g.members {
		m.seen = now
	}
	for _, m := range g.consumers {
		if m.seen = now; len(m.revoking) > 0 {
			m.revoke = now.Add(m.rebalance)
		}
	}
}

func millis(ms int32) time.Duration { return time.Duration(ms) * time.Millisecond }
