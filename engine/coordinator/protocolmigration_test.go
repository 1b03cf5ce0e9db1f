package coordinator

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/coordinator/coordinatortest"
	"dyno/engine/ids"
)

// veteran is a member of the classic protocol that reads topic t. Its reader holds only the id and the partitions.
type veteran struct {
	reader
	cooperative bool // It keeps its partitions while it joins.
	joins       bool // it joins in its next step
}

func (b *bench) veteran(cooperative bool) *veteran {
	return &veteran{reader: reader{b: b}, cooperative: cooperative, joins: true}
}

func (v *veteran) member() *client {
	return &client{b: v.b, id: v.id, instance: v.instance, generation: v.epoch, topics: []string{"t"}}
}

func (v *veteran) joinRequest() *kmsg.JoinGroupRequest {
	req := v.member().request()
	owned := kmsg.ConsumerMemberMetadataOwnedPartition{Topic: "t", Partitions: v.has.byTopic()[topics["t"].ID]}
	req.Protocols[0].Metadata = (&kmsg.ConsumerMemberMetadata{Version: 1, Topics: []string{"t"},
		OwnedPartitions: []kmsg.ConsumerMemberMetadataOwnedPartition{owned}}).AppendTo(nil)
	return req
}

// step sends a heartbeat, or joins and syncs. As the leader of a classic group, the member takes all partitions.
func (v *veteran) step() {
	if !v.joins {
		v.code = v.member().heartbeat()
		v.joins = v.code != codeNone
		if v.code == codeUnknownMember || v.code == codeIllegalGeneration {
			v.has = nil
		}
		return
	}
	if !v.cooperative {
		v.has = nil
	}
	joined := v.b.Join(nil, v.joinRequest(), Client{ID: "c"})
	if v.id, v.code = joined.MemberID, joined.ErrorCode; v.code != codeNone {
		return
	}
	v.epoch = joined.Generation
	all := kmsg.ConsumerMemberAssignment{
		Topics: []kmsg.ConsumerMemberAssignmentTopic{{Topic: "t", Partitions: []int32{0, 1, 2, 3}}},
	}
	synced := v.b.Sync(nil, &kmsg.SyncGroupRequest{Group: "g", MemberID: v.id, Generation: v.epoch,
		GroupAssignment: []kmsg.SyncGroupRequestGroupAssignment{{MemberID: v.id, MemberAssignment: all.AppendTo(nil)}}})
	if v.code = synced.ErrorCode; v.code != codeNone {
		return
	}
	var assignment kmsg.ConsumerMemberAssignment
	if err := assignment.ReadFrom(synced.MemberAssignment); err != nil {
		v.b.t.Fatal(err)
	}
	had := v.has
	v.has = partitionSet{}
	for _, t := range assignment.Topics {
		v.b.addPartitions(v.has, t.Topic, t.Partitions)
	}
	v.joins = !had.subsetOf(v.has) // It has revoked partitions.
}

// mixedRounds lets all members take steps, and checks that no partition has two owners.
func mixedRounds(t *testing.T, n int, veterans []*veteran, readers ...*reader) (all []*reader) {
	t.Helper()
	all = slices.Clone(readers)
	for _, v := range veterans {
		all = append(all, &v.reader)
	}
	for range n {
		for _, r := range readers {
			r.beat()
			apart(t, all)
		}
		for _, v := range veterans {
			v.step()
			apart(t, all)
		}
	}
	return all
}

func (b *bench) groupType() string {
	list, err := b.List(nil, nil)
	if err != nil || len(list) != 1 {
		b.t.Fatalf("groups: %v, %v", list, err)
	}
	return list[0].GroupType
}

// TestMigration upgrades and downgrades a group, and moves the coordinator after each change.
func TestMigration(t *testing.T) {
	for _, cooperative := range []bool{false, true} {
		inBubble(t, func(b *bench) {
			old, young := []*veteran{b.veteran(cooperative)}, b.reader("young", "t")
			even(t, 4, mixedRounds(t, 2, old)...)
			young.beat()
			b.open()
			if code := old[0].member().commit("t", 0, 1); code != codeNone || young.code != codeNone {
				t.Fatalf("after the upgrade a commit gets code %d and a heartbeat code %d", code, young.code)
			}
			even(t, 4, mixedRounds(t, 6, old, young)...)
			b.open()
			old[0].step()
			if old[0].code != codeNone || b.groupType() != typeConsumer {
				t.Errorf("the next coordinator answers code %d for a %s group", old[0].code, b.groupType())
			}
			young.epoch = epochLeave
			young.beat()
			b.open()
			if code := old[0].member().commit("t", 0, 2); code != codeNone || b.groupType() != typeClassic {
				t.Errorf("after the downgrade a commit gets code %d from a %s group", code, b.groupType())
			}
			even(t, 4, mixedRounds(t, 2, old)...)
		})
	}
}

// TestMigrationNeedsTheLevel: an older dyno cannot read a group with members of both protocols.
func TestMigrationNeedsTheLevel(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.oldLevel = true
		old, young := b.veteran(false), b.reader("young", "t")
		mixedRounds(t, 2, []*veteran{old})
		young.beat()
		if young.code != codeGroupNotFound {
			t.Errorf("a consumer joins classic members with code %d", young.code)
		}
		old.member().leave()
		young.beat()
		old = b.veteran(false)
		old.step()
		if young.code != codeNone || old.code != codeInconsistentProtocol {
			t.Errorf("a classic member joins a consumer (code %d) with code %d", young.code, old.code)
		}
	})
}

// TestClassicMemberMustJoin: a member that only sends heartbeats loses its partitions after its rebalance timeout.
func TestClassicMemberMustJoin(t *testing.T) {
	inBubble(t, func(b *bench) {
		old, young := b.veteran(false), b.reader("young", "t")
		mixedRounds(t, 2, []*veteran{old})
		for range 32 {
			rounds(t, 1, young)
			old.member().heartbeat()
		}
		even(t, 4, young)
	})
}

// TestMixedGroupUnderFaults randomly interleaves member steps, coordinator changes and log failures.
func TestMixedGroupUnderFaults(t *testing.T) {
	for seed := range uint64(200) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.topics["t"] = TopicInfo{ID: topics["t"].ID, Partitions: 7}
				draw := rand.New(rand.NewPCG(seed, 0))
				veterans, readers := []*veteran{b.veteran(seed%2 == 0)}, []*reader{b.reader("young", "t")}
				mixedRounds(t, 2, veterans)
				readers[0].beat()
				for i := range 60 {
					switch n := draw.IntN(20); {
					case n == 0:
						b.log.Refuse(nil)
						b.open()
					case n == 1:
						b.log.Refuse(errors.New("the disk is full"))
					case n < 5:
						b.log.Refuse(nil)
					case n == 5:
						veterans = append(veterans, b.veteran(draw.IntN(2) == 0))
					case n == 6:
						readers = append(readers, b.reader(fmt.Sprint("young", i), "t"))
					case n < 12:
						readers[draw.IntN(len(readers))].beat()
					default:
						veterans[draw.IntN(len(veterans))].step()
					}
					apart(t, mixedRounds(t, 0, veterans, readers...))
				}
				b.log.Refuse(nil)
				for range 15 { // Members whose ids got lost time out.
					pass(time.Second)
					mixedRounds(t, 2, veterans, readers...)
				}
				all := mixedRounds(t, 4, veterans, readers...)
				even(t, 7, all...)
				before := maps.Clone(all[0].has)
				b.open()
				mixedRounds(t, 3, veterans, readers...)
				if !maps.Equal(before, all[0].has) {
					t.Errorf("the next coordinator changed %v to %v", before, all[0].has)
				}
			})
		})
	}
}

// TestUpgradeDuringRevocation upgrades a group while a cooperative member still reads partitions that the leader has
// left unassigned.
func TestUpgradeDuringRevocation(t *testing.T) {
	inBubble(t, func(b *bench) {
		old, young := b.veteran(true), b.reader("young", "t")
		mixedRounds(t, 2, []*veteran{old})
		joined := b.Join(nil, old.joinRequest(), Client{})
		b.Sync(nil, &kmsg.SyncGroupRequest{Group: "g", MemberID: old.id, Generation: joined.Generation})
		young.beat()
		apart(t, []*reader{young, &old.reader})
		old.has, old.joins = nil, true
		even(t, 4, mixedRounds(t, 4, []*veteran{old}, young)...)
	})
}

// compactByKey replaces the log with the last record of each key, without tombstones.
func (b *bench) compactByKey() {
	var records [][2][]byte
	err := Replay(b.t.Context(), b.log, func(batch []byte) error {
		return eachRecord(batch, func(key, value []byte) error {
			records = slices.DeleteFunc(records, func(r [2][]byte) bool { return slices.Equal(r[0], key) })
			if value != nil {
				records = append(records, [2][]byte{key, value})
			}
			return nil
		})
	})
	b.log = new(coordinatortest.Log)
	for _, r := range records {
		err = errors.Join(err, b.log.Append(Batch(1, r[0], r[1]), func(ids.Offset, error) {}))
		pass(0)
	}
	if err != nil {
		b.t.Fatal(err)
	}
}

// The log refuses the batch that downgrades a group. Its members must not return after they have left.
func TestMembersStayAwayAfterFailedDowngrade(t *testing.T) {
	for _, failover := range []bool{false, true} {
		inBubble(t, func(b *bench) {
			old, young := []*veteran{b.veteran(false)}, b.reader("young", "t")
			mixedRounds(t, 6, old, young)
			b.log.Refuse(errors.New("the disk is full"))
			young.epoch = epochLeave
			young.beat()
			b.log.Refuse(nil)
			if failover { // An older dyno has written the log, and has left out the tombstones.
				b.groups["g"].dropped = nil
			}
			even(t, 4, mixedRounds(t, 2, old)...)
			if failover {
				b.open()
			}
			old[0].member().leave()
			pass(0)
			b.compactByKey()
			b.open()
			if n := b.Stats().Members; n != 0 || b.groupType() != typeClassic {
				t.Errorf("failover %t: the %s group has %d members", failover, b.groupType(), n)
			}
		})
	}
}
