package coordinator

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

var longestString = strings.Repeat("m", stringBytesMax)

// lengthened adds a byte to longestString in a record of a flexible version, which kmsg would refuse to encode.
func lengthened(record []byte) []byte {
	return bytes.Replace(record, []byte("\x80\x80\x02m"), []byte("\x81\x80\x02mm"), 1)
}

func TestMemberIDsFitIntoARecord(t *testing.T) {
	inBubble(t, func(b *bench) {
		for pad := range 4 {
			name := strings.Repeat("x", pad) + strings.Repeat("€", stringBytesMax/3-1)
			id, other := b.newMemberID(name), b.newMemberID(name)
			if len(id) > stringBytesMax || !utf8.ValidString(id) || id == other {
				t.Errorf("the id has %d bytes and ends in %q", len(id), id[len(id)-50:])
			}
		}
	})
}

// Metadata that does not fit into a record would turn the commit into a tombstone.
func TestOffsetMetadataAboveTheProtocolsLimit(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.set.MetadataBytesMax = math.MaxInt32
		b.want("the first commit", b.client().commit("t", 0, 5), codeNone)
		r := commitRequest("g", 1)
		r.Topics[0].Partitions[0].Metadata = new(longestString + "m")
		b.want("the second commit", b.Commit(b.t.Context(), r).Topics[0].Partitions[0].ErrorCode,
			codeOffsetMetadataLarge)
		b.open()
		if got := b.read("t", 0); got != 5 {
			t.Errorf("the offset is %d after a load, want 5", got)
		}
	})
}

func TestStoredOffsetWithLongMetadataIsRewritten(t *testing.T) {
	key := &kmsg.OffsetCommitKey{Topic: "t"}
	stored := kmsg.OffsetCommitValue{Version: offsetVersion, Offset: 5, Metadata: longestString}
	record := lengthened(stored.AppendTo(nil))
	for range 2 {
		o, err := readOffset(key, record)
		if err != nil || o.at != 5 || o.metadata != longestString {
			t.Fatalf("the offset or its metadata is wrong, and the error is %v", err)
		}
		record = o.record()
	}
}

// One such protocol type would make the response to every ListGroups request too long to encode.
func TestStoredGroupWithALongStringIsNotRestored(t *testing.T) {
	record := (&kmsg.GroupMetadataValue{Version: groupVersionLong, ProtocolType: longestString}).AppendTo(nil)
	var g group
	if err := g.restore(lengthened(record)); err == nil || g.kind != "" {
		t.Errorf("the protocol type has %d bytes, and the error is %v", len(g.kind), err)
	}
	if err := g.restore(record); err != nil || g.kind != longestString {
		t.Errorf("the protocol type has %d bytes, and the error is %v", len(g.kind), err)
	}
}

func TestErrorsAboutLongNamesCanBeEncoded(t *testing.T) {
	inBubble(t, func(b *bench) {
		r := kmsg.NewPtrConsumerGroupHeartbeatRequest()
		r.Version, r.Group, r.MemberID, r.MemberEpoch = 1, longestString, "m", 1
		beat := b.ConsumerHeartbeat(b.t.Context(), r, Client{})
		for i, message := range []*string{
			beat.ErrorMessage,
			b.Describe(longestString, 6).ErrorMessage,
			b.DescribeConsumers(longestString).ErrorMessage,
		} {
			if message == nil || len(*message) != stringBytesMax {
				t.Errorf("message %d is missing, or was not cut to the limit", i)
			}
		}
	})
}

// growingString fits into a request, but JSON stores it with three times as many bytes.
var growingString = strings.Repeat("\xff", stringBytesMax/2)

func TestLoadedConsumersCanBeDescribed(t *testing.T) {
	inBubble(t, func(b *bench) {
		m := consumer{instance: &growingString, rack: growingString, client: Client{ID: growingString},
			names: []string{growingString}, regex: growingString}
		w := newBatch(1)
		w.add(epochKey("g"), encode(savedEpoch{Epoch: 1}))
		w.add(consumerKey("g", "m"), m.record())
		w.add(consumerKey("g", longestString+"m"), new(consumer).record())
		if err := b.log.Append(w.bytes(), func(ids.Offset, error) {}); err != nil {
			t.Fatal(err)
		}
		pass(0)
		b.open()
		g := b.DescribeConsumers("g")
		resp := kmsg.ConsumerGroupDescribeResponse{Groups: []kmsg.ConsumerGroupDescribeResponseGroup{g}}
		if encoded := resp.AppendTo(nil); len(g.Members) != 1 || encoded == nil {
			t.Errorf("the group has %d members, and its description has %d bytes", len(g.Members), len(encoded))
		}
	})
}

func TestDowngradeKeepsALoadedMemberWithLongStrings(t *testing.T) {
	inBubble(t, func(b *bench) {
		old, young := b.veteran(false), b.reader("young", "t")
		young.beat()
		for range 2 { // the first request only gets a member id
			joined := b.Join(nil, old.joinRequest(), Client{ID: growingString})
			old.id, old.epoch = joined.MemberID, joined.Generation
		}
		b.open()
		young.epoch = epochLeave
		young.beat()
		b.open()
		if got := b.Describe("g", 5); len(got.Members) != 1 {
			t.Errorf("the group is %s and has %d members", got.State, len(got.Members))
		}
	})
}
