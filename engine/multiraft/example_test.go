package multiraft_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/replica"
	"dyno/engine/transport"
	"dyno/wal"
	"dyno/wal/vfs"
)

// This example replicates a log on three nodes, each of which applies the log to its own table. The disks and the
// network are in memory. Real nodes leave out Options.FS, and use package dyno/engine/transport/tcp.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	network := transport.NewNetwork(1)
	network.Run()
	defer network.Close()

	const groupID = ids.MetadataGroup + 1 // The metadata group has special rights on a full disk.
	members := []multiraft.Member{{Replica: 1, Node: 1}, {Replica: 2, Node: 2}, {Replica: 3, Node: 3}}
	groups, tables := make([]*multiraft.Group, len(members)), make([]table, len(members))
	for i, m := range members {
		log, err := wal.Open(wal.Options{FS: vfs.NewMem(1), Dir: "wal", SegmentBytes: 1 << 20})
		panicOn(err)
		defer log.Close()
		peers := network.Node(m.Node)
		defer peers.Close()
		node, err := multiraft.New(multiraft.Config{Node: m.Node, Log: log, Transport: peers, EntryBytesMax: 64 << 10})
		panicOn(err)
		defer node.Close()
		tables[i].values = map[string]string{}
		groups[i], err = node.Open(multiraft.Spec{Group: groupID, Replica: m.Replica, Members: members}, &tables[i])
		panicOn(err)
	}
	groups[0].Campaign() // This only saves the wait for the first election timeout.

	panicOn(commit(ctx, groups, "colour=red"))
	panicOn(commit(ctx, groups, "size=large"))
	panicOn(commit(ctx, groups, "colour=blue"))

	for i, g := range groups {
		_, err := g.ReadIndex(ctx) // The replica has now applied all earlier commits.
		panicOn(err)
		var text string
		panicOn(g.Call(ctx, func() { text = fmt.Sprint(tables[i].values) }))
		fmt.Println("replica", g.Replica(), text)
	}
	// Output:
	// replica 1 map[colour:blue size:large]
	// replica 2 map[colour:blue size:large]
	// replica 3 map[colour:blue size:large]
}

// commit offers an entry to each replica in turn, until the leader reports that a majority has synced the entry. A
// deposed leader's entry may still commit, so applying an entry twice must do no harm.
func commit(ctx context.Context, groups []*multiraft.Group, entry string) error {
	for i := 0; ; i++ {
		g, done := groups[i%len(groups)], make(outcome, 1)
		if _, err := g.ReadIndex(ctx); err != nil { // ReadIndex waits until the group has a leader.
			return err
		}
		proposal := &replica.Proposal{Data: []byte(entry), Wait: replica.WaitCommit, Waiter: done}
		if err := g.Propose(proposal); err != nil {
			return err
		}
		if err := <-done; !errors.Is(err, replica.ErrNotLeader) {
			return err
		}
	}
}

// outcome is a replica.Waiter.
type outcome chan error

func (o outcome) Proposed(_ *replica.Proposal, err error) { o <- err }

// table is a replica.StateMachine whose entries have the form key=value. Only the group's worker may access it.
type table struct {
	values  map[string]string
	applied ids.LogIndex
}

func (t *table) Apply(entries []replica.Entry) error {
	for _, e := range entries {
		if key, value, ok := strings.Cut(string(e.Data), "="); ok { // Raft's own entries have no data.
			t.values[key] = value
		}
		t.applied = e.Index
	}
	return nil
}

func (t *table) Applied() ids.LogIndex { return t.applied }

// The table accepts every proposal. It needs no snapshots, because its log is never truncated.
func (*table) Stamp(ids.Term, int64, *replica.Proposal) error { return nil }
func (*table) Unstamp(int)                                    {}
func (*table) Lead(ids.Term)                                  {}
func (*table) Follow()                                        {}
func (*table) Restore([]byte) error                           { return errors.ErrUnsupported }

func panicOn(err error) {
	if err != nil {
		panic(err)
	}
}
