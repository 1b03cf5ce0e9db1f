package coordinator

import (
	"math"
	"strings"
	"testing"
)

// kmsg v1.15.3 encodes a message with such a string as nil. A nil record is a tombstone, which would delete the group.
func TestGroupRecordKeepsALongMemberID(t *testing.T) {
	id := strings.Repeat("m", math.MaxInt16+1)
	written := &group{name: "g", kind: kindConsumer, members: map[string]*member{id: {id: id}}}
	loaded := &group{name: "g"}
	if err := loaded.restore(written.record(1)); err != nil || loaded.members[id] == nil {
		t.Errorf("the loaded group has %d members, and the error is %v", len(loaded.members), err)
	}
}
