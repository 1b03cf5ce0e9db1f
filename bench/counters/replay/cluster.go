package replay

import (
	"errors"
	"fmt"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/replica"
	"dyno/engine/transport"
)

// cluster is a set of nodes and the network between them. It makes progress only inside its methods, and each method
// returns once all goroutines are idle. Only the goroutine that started the synctest bubble may use it.
type cluster struct {
	nodes  []*node
	rounds int // the number of rounds that delivered a message or released an append
}

// tick is the duration of a Raft tick, as in the engine.
const tick = 20 * time.Millisecond

// openCluster starts the nodes, with a leader for each partition: partition p
// is led by node 1 + p mod s.nodes.
func openCluster(s shape) (*cluster, error) {
	c := &cluster{}
	for id := range s.nodes {
		node, err := openNode(ids.NodeID(id+1), &s)
		if err != nil {
			return nil, fmt.Errorf("open node %d: %w", id+1, err)
		}
		c.nodes = append(c.nodes, node)
	}
	for p := range s.partitions {
		c.leader(p).host.Group(p).Campaign()
		if err := c.run(); err != nil {
			return nil, err
		}
	}
	return c, c.await(c.checkLeaders)
}

func (c *cluster) checkLeaders() error {
	for p := range c.nodes[0].host.Partitions() {
		if s := c.leader(p).host.Group(p).Status(); s.State != replica.Leader {
			return fmt.Errorf("partition %d: node %d should be the leader but is %s", p, c.leader(p).id, s.State)
		}
	}
	return nil
}

func (c *cluster) leader(p int) *node { return c.nodes[p%len(c.nodes)] }

// run drives the cluster in rounds until no message or log append is pending. A round delivers the pending messages
// between all nodes, and then lets each node's oldest append become durable. Messages are therefore sent before the
// sender's fsync, as in a real cluster, and a round corresponds to one network round trip.
func (c *cluster) run() error {
	for {
		synctest.Wait()
		moved, err := c.deliverAll()
		if err != nil {
			return err
		}
		for _, n := range c.nodes {
			if n.log.Pass() {
				moved = true
				synctest.Wait()
			}
		}
		if !moved {
			progress.Add(1)
			return c.failure()
		}
		c.rounds++
	}
}

// deliverAll delivers the messages that are pending between each pair of nodes. It reports whether there were any.
func (c *cluster) deliverAll() (moved bool, err error) {
	for _, to := range c.nodes {
		for _, from := range c.nodes {
			for lane := range transport.Lane(transport.Lanes) {
				l := from.end.waiting(to.id, lane)
				if l == nil {
					continue
				}
				moved = true
				to.withWorkerPaused(func() { err = to.end.receive(from.id, l) })
				if err != nil {
					return moved, fmt.Errorf("deliver messages from node %d to node %d: %w", from.id, to.id, err)
				}
			}
		}
	}
	return moved, nil
}

func (c *cluster) failure() error {
	for _, n := range c.nodes {
		if err := errors.Join(n.mgr.Failure(), n.log.Err()); err != nil {
			return fmt.Errorf("node %d: %w", n.id, err)
		}
	}
	return nil
}

// advanceTicks advances all nodes by the given number of ticks, and runs the cluster until it is idle after each tick.
func (c *cluster) advanceTicks(ticks int) error {
	for range ticks {
		<-time.After(tick)
		for _, n := range c.nodes {
			n.withWorkerPaused(n.mgr.Tick)
		}
		if err := c.run(); err != nil {
			return err
		}
	}
	return nil
}

// settleTicks is how many ticks the followers are given, after the workload ends, to learn the final commit index.
const settleTicks = 12

// settle advances time until every replica has the same high watermark as its leader.
func (c *cluster) settle() error {
	if err := c.advanceTicks(settleTicks); err != nil {
		return err
	}
	return c.await(c.checkHighWatermarks)
}

func (c *cluster) checkHighWatermarks() error {
	for p := range c.nodes[0].host.Partitions() {
		want := c.leader(p).host.Offsets(p)
		if want.HighWatermark != want.LogEnd {
			return fmt.Errorf("partition %d: high watermark %d has not reached log end %d", p, want.HighWatermark,
				want.LogEnd)
		}
		for _, n := range c.nodes {
			if got := n.host.Offsets(p).HighWatermark; got != want.HighWatermark {
				return fmt.Errorf("partition %d: node %d has high watermark %d, but the leader has %d", p, n.id, got,
					want.HighWatermark)
			}
		}
	}
	return nil
}

func (c *cluster) close() error {
	var errs []error
	for _, n := range c.nodes {
		errs = append(errs, n.close())
	}
	return errors.Join(errs...)
}
