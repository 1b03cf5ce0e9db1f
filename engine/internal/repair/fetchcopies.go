package repair

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/hosting"
	"dyno/engine/store"
	"dyno/internal/mutant"
	"dyno/wal"
)

// copyTimeout bounds one request for a copy. A node that has exceeded it is not asked again for the same time.
const copyTimeout = 10 * time.Second

// largeCopyTimeout applies to the snapshot of the metadata, which can be large, after copyTimeout has been too short.
const largeCopyTimeout = 2 * time.Minute

// target is the local replica that a job repairs, as found at the start of a turn.
type target struct {
	group  ids.GroupID
	id     ids.ReplicaID
	name   string
	topic  ids.TopicID
	number ids.Partition
	others []ids.NodeID // the other nodes that have a replica
	stable bool         // no replica is being moved or replaced

	open    *hosting.Replica // nil if the replica is closed, and for the metadata group
	closed  *hosting.Damaged // nil if the replica is open, and for the metadata group
	stopped bool             // the replica does not take part in its Raft group

	scrub *scrubPass // nil unless the scrub reads the replica
}

// answers is what the nodes have said about an entry of which none of them has supplied a good copy.
type answers struct {
	peers  []admin.Copied // the responses of the other nodes
	silent error          // why a node did not answer; nil if all nodes answered
	run    int            // no node has a good copy of this many entries, starting at the requested entry
}

// errNoCopy is returned by the callback of ask if a response does not contain what is needed.
var errNoCopy = errors.New("the response has no usable copy")

// ask sends a request to this node and then to the other nodes, until the callback accepts a response. It returns nil
// if a response was accepted. If the callback finds that a copy is wrong, ask continues with the next node.
func (r *Repairer) ask(ctx context.Context, t *target, req admin.Copy, use func(*admin.Copied) error) (*answers,
	error) {
	req.Cluster = r.Dir.ClusterName()
	req.Group = t.group
	req.Topic = t.topic
	req.Partition = t.number
	a := &answers{run: int(req.To - req.From)}
	for _, node := range slices.Concat([]ids.NodeID{r.Dir.Node}, t.others) {
		c, err := r.request(ctx, node, req)
		if err != nil {
			a.silent, a.run = err, 1
			continue
		}
		switch err := use(&c); {
		case err == nil:
			return nil, nil
		case errors.Is(err, store.ErrBadBatch), errors.Is(err, store.ErrGap), errors.Is(err, wal.ErrWrongCopy):
			r.wrongCopies.Add(1)
			r.Log.Warn("a node sent a wrong copy, which was rejected",
				"from", node, "topic", t.name, "partition", t.number, "err", err)
		case !errors.Is(err, errNoCopy):
			return nil, err
		}
		a.run = min(a.run, max(c.Damaged, 1))
		if node != r.Dir.Node {
			a.peers = append(a.peers, c)
		}
	}
	return a, ctx.Err()
}

// request sends one request to one node, which may be this node.
func (r *Repairer) request(ctx context.Context, node ids.NodeID, req admin.Copy) (admin.Copied, error) {
	if node == r.Dir.Node {
		return r.Copy(ctx, req)
	}
	if at, ok := r.timedOut[node]; ok && time.Since(at) < copyTimeout {
		return admin.Copied{}, fmt.Errorf("node %d did not answer within %v", node, copyTimeout)
	}
	timeout := copyTimeout
	if _, slow := r.timedOut[node]; slow && req.Checkpoint && req.Group == ids.MetadataGroup {
		timeout = largeCopyTimeout
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	c, err := r.Client.Copy(limited, node, req)
	if limited.Err() != nil {
		r.timedOut[node] = time.Now()
	}
	if err == nil && c.Sum != checksum(&c) {
		r.wrongCopies.Add(1)
		err = fmt.Errorf("the response of node %d does not match its checksum", node)
	}
	for i := range c.Entries {
		r.fetchedBytes.Add(int64(len(c.Entries[i].Data)))
	}
	return c, err
}

// deleted returns the last entry that another replica has deleted through retention or a snapshot. No replica needs the
// entries up to that index.
func (a *answers) deleted() (index ids.LogIndex) {
	for _, c := range a.peers {
		index = max(index, c.Deleted)
	}
	return index
}

// confirm reports whether another replica knows that the entry is committed.
func (a *answers) confirm(index ids.LogIndex, term ids.Term) bool {
	return slices.ContainsFunc(a.peers, func(c admin.Copied) bool { return c.Committed >= index && c.Term == term })
}

// disprove reports whether an entry of a stopped replica was never committed and never will be. There are three proofs:
//
//  1. Another entry is committed at the same index.
//  2. An entry of a later term is committed at a lower index. Terms never decrease along a log.
//  3. No other replica has the entry, so no majority had it. This needs a group whose members have kept their logs. It
//     also needs a group without a leader, because a leader may hold the entry in memory and count on this replica's
//     earlier acknowledgement.
func (a *answers) disprove(t *target, index ids.LogIndex, term ids.Term) bool {
	if mutant.DropUnproven.On() {
		return true
	}
	nowhere := a.silent == nil && t.stable && len(a.peers) > 0
	for _, c := range a.peers {
		otherEntryCommitted := c.Committed >= index && c.Term != 0 && c.Term != term
		laterTermCommitted := c.Committed < index && c.CommittedTerm > term
		if otherEntryCommitted || laterTermCommitted {
			return true
		}
		lacksEntry := c.Term != term && c.Committed < index
		keptLog := c.CommittedTerm > 0
		if !lacksEntry || !keptLog || c.Leads {
			nowhere = false
		}
	}
	return nowhere
}

// outcome returns the state and the explanation for damage that these answers could not repair.
func (a *answers) outcome(what string) (state, reason string) {
	if a.silent != nil {
		return Waiting, fmt.Sprintf("%s; no node that answers has a good copy: %v", what, a.silent)
	}
	return Lost, what + "; no replica has a good copy"
}
