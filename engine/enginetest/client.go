package enginetest

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	"dyno/engine/ids"
	"dyno/engine/multiraft"
	"dyno/engine/partition"
	"dyno/engine/replica"
)

// ErrNoNode is returned by a node that is down or has no replica of the partition.
var ErrNoNode = errors.New("node is down or has no replica of the partition")

// Put is a request to append one batch on one node. Once Put.Answered returns true, the fields of the embedded Append
// hold the response.
type Put struct {
	partition.Append
	n *Node
	p int

	since   ids.LogIndex // log index of the Raft membership that the node knew when the request was made
	answers int          // number of responses received; guarded by Cluster.mu
}

var _ partition.Reply = (*Put)(nil)

// Propose sends data, a batch from Batch.Encode, to this node's replica of partition p. The log takes ownership of
// data.
func (n *Node) Propose(p int, data []byte, wait replica.Wait) (*Put, error) {
	put, err := n.propose(p, data, wait)
	n.c.settle()
	return put, err
}

func (n *Node) propose(p int, data []byte, wait replica.Wait) (*Put, error) {
	if !n.up || n.parts[p] == nil {
		return nil, ErrNoNode
	}
	in, err := partition.ParseBatch(data)
	if err != nil {
		return nil, err
	}
	put := &Put{n: n, p: p, since: n.parts[p].Group.Members().At}
	put.Data = data
	put.Wait = wait
	put.Batch = in
	put.Reply = put
	put.AppendTimeMS = -1
	n.c.note("put  %d: p%d %s", n.id, p, text(data))
	if err := n.parts[p].Append(&put.Append); err != nil {
		return nil, err
	}
	return put, nil
}

// Appended implements partition.Reply.
func (u *Put) Appended(a *partition.Append) {
	c := u.n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	u.answers++
	if a.Err != nil {
		c.trace.add(fmt.Sprintf("fail %d: p%d %s: %v", u.n.id, u.p, text(a.Data), a.Err))
	} else {
		c.trace.add(fmt.Sprintf("ack  %d: p%d %s at offset %d", u.n.id, u.p, text(a.Data), a.Base))
	}
	switch {
	case u.answers > 1:
		c.violation("node %d answered %s of p%d %d times", u.n.id, text(a.Data), u.p, u.answers)
	case a.Err != nil:
	case a.Wait == replica.WaitCommit:
		c.checkAck(u)
	case a.Index > 0 && !u.n.store.holds(uint64(group(u.p)), uint64(a.Index), uint64(a.Term)):
		c.violation("node %d acknowledged %s of p%d with acks=1, but its log does not contain it", u.n.id, text(a.Data),
			u.p)
	}
}

// Answered returns the response's error and true if the response has arrived. Otherwise the boolean result is false.
func (u *Put) Answered() (err error, done bool) {
	u.n.c.mu.Lock()
	defer u.n.c.mu.Unlock()
	return u.Err, u.answers > 0
}

// Read reads committed batches starting at an offset and checks them against the committed log. It returns the offset
// after the last batch and the high watermark.
func (n *Node) Read(p int, from ids.Offset, maxBytes int) (next, hw ids.Offset, err error) {
	if !n.up || n.parts[p] == nil {
		return from, 0, ErrNoNode
	}
	res, err := n.parts[p].Read(partition.ReadArgs{Offset: from, MaxBytes: maxBytes, One: true})
	n.c.mu.Lock()
	defer n.c.mu.Unlock()
	n.c.trace.add(fmt.Sprintf("read %d: p%d from %d: %d batches, hw %d, %v", n.id, p, from, len(res.Batches),
		res.HighWatermark, err))
	if err != nil {
		if !errors.Is(err, partition.ErrOffsetOutOfRange) || from >= res.LogStart && from <= res.HighWatermark {
			n.c.violation("node %d p%d: the read from offset %d failed (high watermark %d): %v", n.id, p, from,
				res.HighWatermark, err)
		}
		return from, res.HighWatermark, err
	}
	next = from
	for _, b := range res.Batches {
		place, e, ok := n.c.logs[p].at(next)
		if !ok || !bytes.Equal(e.Data, b) || place.end > res.HighWatermark {
			n.c.violation(
				"node %d p%d: read %q at offset %d with high watermark %d, but that batch is not committed at that "+
					"offset",
				n.id, p, text(b), next, res.HighWatermark)
			return next, res.HighWatermark, nil
		}
		next = place.end
	}
	if len(res.Batches) == 0 && from < res.HighWatermark {
		n.c.violation("node %d p%d: the read from offset %d returned no batches, although the high watermark is %d",
			n.id, p, from, res.HighWatermark)
	}
	return next, res.HighWatermark, nil
}

// Latest is a linearizable read of a partition's end offset. Like ListOffsets, it calls ReadIndex and then reads the
// high watermark.
type Latest struct {
	n      *Node
	m      *machine // the replica that received the request
	p      int
	floor  ids.LogIndex // highest index applied on any node when the read started
	end    ids.Offset   // highest offset acknowledged or read when the read started
	cancel context.CancelFunc

	result chan latestResult // capacity 1
	done   bool
	Index  ids.LogIndex
	HW     ids.Offset
	Err    error
}

type latestResult struct {
	index ids.LogIndex
	err   error
}

// Latest starts a linearizable read of partition p. The result's Done method reports when the read has completed.
func (n *Node) Latest(p int) (*Latest, error) {
	if !n.up || n.parts[p] == nil {
		return nil, ErrNoNode
	}
	c := n.c
	r := &Latest{n: n, m: n.parts[p], p: p, floor: c.committed(p), result: make(chan latestResult, 1)}
	c.mu.Lock()
	r.end = max(c.logs[p].acked, c.logs[p].latest)
	c.mu.Unlock()
	var ctx context.Context
	ctx, r.cancel = context.WithCancel(context.Background())
	// Add the trace line before the read starts, so that it precedes any lines that the Raft worker adds.
	c.note("ask  %d: p%d latest", n.id, p)
	go r.ask(ctx, n.parts[p].Group)
	c.reads = append(c.reads, r)
	c.settle()
	return r, nil
}

func (r *Latest) ask(ctx context.Context, g *multiraft.Group) {
	index, err := g.ReadIndex(ctx)
	r.result <- latestResult{index, err}
}

// Done reports whether the read has completed.
func (r *Latest) Done() bool { return r.done }

// Cancel cancels the read.
func (r *Latest) Cancel() {
	r.cancel()
	r.n.c.settle()
}

// finishReads collects the completed reads in the order in which they started. It runs when all goroutines are blocked,
// so goroutine scheduling does not affect the result.
func (c *Cluster) finishReads() {
	left := c.reads[:0]
	for _, r := range c.reads {
		select {
		case res := <-r.result:
			r.finish(res)
		default:
			left = append(left, r)
		}
	}
	clear(c.reads[len(left):])
	c.reads = left
}

func (r *Latest) finish(res latestResult) {
	c := r.n.c
	r.cancel()
	r.done = true
	r.Index = res.index
	r.Err = res.err
	if r.Err == nil {
		r.HW = r.m.Offsets().HighWatermark
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if r.Err != nil {
		c.trace.add(fmt.Sprintf("tell %d: p%d: %v", r.n.id, r.p, r.Err))
		return
	}
	c.trace.add(fmt.Sprintf("tell %d: p%d ends at offset %d, index %d", r.n.id, r.p, r.HW, r.Index))
	if r.Index < r.floor || r.HW < r.end {
		c.violation("node %d p%d: stale linearizable read: got index %d and offset %d, "+
			"but index %d was applied and offset %d was acknowledged before it started",
			r.n.id, r.p, r.Index, r.HW, r.floor, r.end)
	}
	c.logs[r.p].latest = max(c.logs[r.p].latest, r.HW)
}
