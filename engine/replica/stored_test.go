package replica

import (
	"testing"

	"go.etcd.io/raft/v3/raftpb"
)

// TestStoredCommit checks that the stored commit index never exceeds the log, even if a snapshot's membership index
// does.
func TestStoredCommit(t *testing.T) {
	r := &Replica{newest: raftpb.HardState{Term: 1, Commit: 20}, visibleIndex: 5, store: &storage{confAt: 90}}
	var out Output
	r.Flush(&out)
	if len(out.Records) != 1 || out.Records[0].Index != 20 {
		t.Errorf("stored: %+v, want commit index 20", out.Records)
	}
}
