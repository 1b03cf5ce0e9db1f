package repair

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting/hostingtest"
	"dyno/engine/store"
	"dyno/wal"
)

// summary describes each range of damage by its state and its offsets.
func summary(damage []Damage) (list []string) {
	for _, d := range damage {
		list = append(list, fmt.Sprintf("%s %d-%d", d.State, d.From, d.To))
	}
	return list
}

func TestOnlyAGoodCopyReplacesAnEntry(t *testing.T) {
	otherTerm := sending(func(_ *testNode, c *admin.Copied) { c.Entries[0].Term++ })
	otherIndex := sending(func(_ *testNode, c *admin.Copied) { c.Entries[0].Index++ })
	badBatch := sending(func(_ *testNode, c *admin.Copied) { c.Entries[0].Data[100] ^= 1 })
	otherBatch := sending(func(n *testNode, c *admin.Copied) { c.Entries[0].Data = n.intact[len(n.intact)-1].Data })
	garbled := func(ctx context.Context, n *testNode, req admin.Copy) (admin.Copied, error) {
		c, err := healthy(ctx, n, req)
		c.Sum++
		return c, err
	}
	for name, tt := range map[string]struct {
		peers [2]peer
		state string // empty if the entry is repaired
		wrong int64
	}{
		"the first node has a copy":        {peers: [2]peer{healthy, badBatch}},
		"a good copy follows a wrong copy": {peers: [2]peer{otherBatch, healthy}, wrong: 1},
		"a good copy follows a failure":    {peers: [2]peer{down, healthy}},
		"no node has a copy":               {peers: [2]peer{lacking, lacking}, state: Lost},
		"the first node is down":           {peers: [2]peer{down, lacking}, state: Waiting},
		"the last node is down":            {peers: [2]peer{lacking, down}, state: Waiting},
		"the copy has another term":        {peers: [2]peer{otherTerm, lacking}, state: Lost},
		"the copy has another index":       {peers: [2]peer{otherIndex, lacking}, state: Lost},
		"the copy is damaged":              {peers: [2]peer{badBatch, lacking}, state: Lost, wrong: 1},
		"the copy is another valid batch":  {peers: [2]peer{otherBatch, lacking}, state: Lost, wrong: 1},
		"the response is garbled":          {peers: [2]peer{garbled, lacking}, state: Waiting, wrong: 1},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			n.peers = tt.peers
			n.damage(hostingtest.WALDir, 4)
			n.repair(4)
			var want []string
			if tt.state != "" {
				want = []string{tt.state + " 4-5"}
			}
			if got := summary(n.r.Damage()); !slices.Equal(got, want) {
				t.Errorf("the damage is %q, want %q", got, want)
			}
			if got := n.r.Stats().WrongCopies; got != tt.wrong {
				t.Errorf("%d copies were rejected, want %d", got, tt.wrong)
			}
			intact := reflect.DeepEqual(n.read(1, n.entry(batches-1).Hi).Entries, n.intact)
			if repaired := tt.state == ""; intact != repaired || n.r.Stalled(n.group) == repaired {
				t.Errorf("the log is intact: %t; the repair has stalled: %t", intact, n.r.Stalled(n.group))
			}
		})
	}
}

func TestRepairLooksBeyondTheReportedEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.peers[0] = healthy
		for _, offset := range []int{2, 3, 7} {
			n.damage(hostingtest.WALDir, offset)
		}
		n.repair(2)
		if got := n.r.Stats().RepairedEntries; got != 3 {
			t.Errorf("%d entries were repaired, want 3; the damage is %+v", got, n.r.Damage())
		}
	})
}

func TestIntactEntryNeedsNoCopy(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		n.repair(4)
		if len(n.asked) > 0 || len(n.r.groups()) > 0 {
			t.Errorf("the nodes %v were asked, and the groups %v still have jobs", n.asked, n.r.groups())
		}
	})
}

// A batch that has just been offloaded is still in the WAL.
func TestBatchInTheFilesIsPatchedFromTheLocalWAL(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNode(t)
		for _, e := range n.intact {
			n.must(n.open.Files.Append([]store.Entry{store.Entry(e)}))
		}
		n.must(n.open.Files.Checkpoint(n.open.CheckpointState()))
		n.damage(n.Storage.PartitionDir(n.spec.Topic, 0), 4)
		n.repair(4)
		if got := n.r.Stats(); got != (Stats{RepairedEntries: 1}) || len(n.asked) > 0 {
			t.Errorf("the counters are %+v, and the nodes %v were asked", got, n.asked)
		}
		if damage, err := n.r.Verify(t.Context(), n.open); len(damage) > 0 || err != nil {
			t.Errorf("after the repair, Verify returns %v, %v", damage, err)
		}
	})
}

// The WAL of a stopped replica holds the entries 1 to 5 of term 3, and records that entry 2 is committed.
func TestSettle(t *testing.T) {
	const stream = 99
	others := []ids.NodeID{2}
	lacks := []admin.Copied{{Committed: 1, CommittedTerm: 3}}
	for name, tt := range map[string]struct {
		index        ids.LogIndex
		target       target
		answers      answers
		last, commit uint64
	}{
		"no other replica has the entry": {4, target{others: others, stable: true}, answers{peers: lacks}, 3, 2},
		"the entry is known to be committed": {
			2, target{others: others, stable: true}, answers{peers: lacks}, 5, 2},
		"another replica has committed it": {
			4, target{others: others}, answers{peers: []admin.Copied{{Committed: 4, Term: 3}}}, 5, 4},
		"another replica has not committed it": {
			4, target{others: others}, answers{peers: []admin.Copied{{Committed: 3, Term: 3}}}, 5, 2},
		"another replica does not know the term": {
			4, target{others: others}, answers{peers: []admin.Copied{{Committed: 9}}}, 5, 2},
		"the other replica is silent":  {4, target{others: others, stable: true}, answers{silent: errDown}, 5, 2},
		"no other replica exists":      {4, target{stable: true}, answers{}, 5, 4},
		"other replicas may yet exist": {4, target{}, answers{}, 5, 2},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			for index := range uint64(5) {
				entry := wal.Record{Stream: stream, Kind: wal.KindEntry, Index: index + 1, Term: 3}
				n.must(n.Storage.AppendDurably(entry))
			}
			n.must(n.Storage.AppendDurably(wal.Record{Stream: stream, Kind: wal.KindState, Index: 2, Term: 4, Vote: 7}))
			tt.target.group = stream
			dropped, err := n.r.settle(&tt.target, tt.index, &tt.answers)
			n.must(err)
			info, _ := n.Storage.WAL.Info(stream)
			if info.Last != tt.last || info.State.Commit != tt.commit || dropped != (tt.last < 5) {
				t.Errorf("dropped: %t; the log ends at %d and is committed up to %d, want %d and %d",
					dropped, info.Last, info.State.Commit, tt.last, tt.commit)
			}
			if info.State.Term != 4 || info.State.Vote != 7 {
				t.Errorf("the term or the vote has changed: %+v", info.State)
			}
		})
	}
}

// The WAL records that the batch at offset 4 is committed, and that the last batch is not.
func TestWhenAClosedReplicaMayReopen(t *testing.T) {
	for name, tt := range map[string]struct {
		offset int
		peers  [2]peer
		want   bool
	}{
		"the entry was repaired":           {4, [2]peer{down, healthy}, true},
		"a committed entry is lost":        {4, [2]peer{lacking, lacking}, true},
		"a silent node may have the entry": {4, [2]peer{lacking, down}, false},
		"an uncommitted entry is lost":     {batches - 1, [2]peer{lacking, lacking}, false},
	} {
		simulate(t, name, func(t *testing.T) {
			n := startNode(t)
			n.peers = tt.peers
			n.open.RequestClose(wal.ErrCorrupt)
			n.must(n.CloseDamaged(n.open, n.spec))
			info, _ := n.Storage.WAL.Info(uint64(n.group))
			n.must(n.Storage.AppendDurably(wal.Record{Stream: uint64(n.group), Kind: wal.KindState,
				Index: uint64(n.entry(4).Lo), Term: info.State.Term, Vote: info.State.Vote}))
			n.damage(hostingtest.WALDir, tt.offset)
			n.repair(tt.offset)
			if got := n.Damaged(n.group).MayReopen(); got != tt.want {
				t.Errorf("the replica may reopen: %t; the damage is %+v", got, n.r.Damage())
			}
		})
	}
}
