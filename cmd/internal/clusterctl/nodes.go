package clusterctl

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/sleep"
)

const (
	pollInterval = 500 * time.Millisecond
	// planAttempts is how many times in a row the cluster may reject a rebalance request before RemoveNode fails.
	// RemoveNode retries because the cluster may have just started an automatic rebalance.
	planAttempts = 3
	// removalDelay is the time in which an operator can cancel a removal that looks like a typing error.
	removalDelay = 10 * time.Second
	// stateFenced is the value of engine.BrokerStatus.State for a node that is down.
	stateFenced = "fenced"
)

// Upgrade raises the cluster level, and prints the response.
func (c *Client) Upgrade(ctx context.Context) error {
	return c.relay(ctx, http.MethodPost, "/cluster/upgrade", nil)
}

// AddNode registers a new node ID with the cluster. It does not wait for the node to start.
func (c *Client) AddNode(ctx context.Context, node int32) error {
	if err := c.post(ctx, "/cluster/add-node", url.Values{"node": {fmt.Sprint(node)}}); err != nil {
		return err
	}
	return c.printf("node %d is registered: format an empty directory for it, "+
		"and start it with the address of any running node in --peers\n", node)
}

// ReplaceNode adds a new node, waits until it is serving, and then removes the old node. The last argument is the
// ID of the new node.
func (c *Client) ReplaceNode(ctx context.Context, old, with int32) error {
	if _, b, err := c.nodeStatus(ctx, old); err != nil {
		return err
	} else if b == nil {
		return exitcode.Errorf(exitcode.Usage, "the cluster has no node %d", old)
	}
	_, b, err := c.nodeStatus(ctx, with)
	if b != nil {
		fmt.Fprintf(c.Progress, "node %d is already in the cluster; no node is added\n", with)
	} else if err == nil {
		err = c.AddNode(ctx, with)
	}
	for awaited := ""; err == nil && (b == nil || b.State != engine.StateServing); {
		if b != nil && b.State == engine.StateEmptied {
			return exitcode.Errorf(exitcode.Usage,
				"node %d was emptied and accepts no replicas; to let it accept replicas, run: "+
					"dyno cluster rebalance --cancel", with)
		}
		if b != nil && b.State != awaited {
			awaited = b.State
			fmt.Fprintf(c.Progress, "waiting until node %d serves; its state is %s\n", with, awaited)
		}
		if err = pause(ctx); err == nil {
			_, b, err = c.nodeStatus(ctx, with)
		}
	}
	if err != nil {
		return err
	}
	return c.RemoveNode(ctx, old)
}

// RemoveNode moves all replicas off a node, waits until the node is empty, and then removes it from the cluster.
func (c *Client) RemoveNode(ctx context.Context, node int32) error {
	if err := c.checkRemoval(ctx, node); err != nil {
		return err
	}
	empty := c.rebalanceQuery(Rebalance{Empty: []string{fmt.Sprint(node)}})
	var reported, rejected int
	planned := false
	for {
		s, b, err := c.nodeStatus(ctx, node)
		if err != nil {
			return err
		}
		if b == nil || b.Holds == 0 {
			return c.deregister(ctx, node, s.Seen == ids.NodeID(node))
		}
		if planned && b.State == engine.StateServing && s.Level >= metadata.LevelSites {
			return exitcode.Errorf(exitcode.Unavailable, "node %d was not removed: emptying it was cancelled", node)
		}
		// A move that adds a replica on this node cannot finish while the node is offline. Requesting a new rebalance
		// plan cancels such a move.
		stuck := func(p engine.PartitionLayout) bool {
			return slices.Contains(p.Adding, b.Node) && slices.Contains(p.Offline, b.Node)
		}
		if !slices.ContainsFunc(s.Partitions, Moving) || slices.ContainsFunc(s.Partitions, stuck) {
			_, err := fetch[admin.Plan](ctx, c, http.MethodPost, "/cluster/rebalance", empty)
			planned = err == nil
			rejected++
			if planned {
				rejected = 0
			} else if rejected == planAttempts {
				return err
			}
		}
		if b.Holds != reported {
			reported = b.Holds
			fmt.Fprintf(c.Progress, "replicas remaining on node %d: %d\n", node, reported)
		}
		if err := pause(ctx); err != nil {
			return err
		}
	}
}

// checkRemoval warns if the node runs while another node is down, because the operator may then mean the other node.
// It also pauses, because the removal of a node with little data would leave no time to react.
func (c *Client) checkRemoval(ctx context.Context, node int32) error {
	s, b, err := c.nodeStatus(ctx, node)
	if err != nil || b == nil || b.State != engine.StateServing {
		return err
	}
	down := downNodes(s)
	if len(down) == 0 {
		return nil
	}
	fmt.Fprintf(c.Progress, "warning: node %d is running, and the nodes that are down are %s; "+
		"the removal of node %[1]d begins in %[3]v unless you press Ctrl-C\n", node, formatNodes(down), removalDelay)
	if !sleep.For(ctx, removalDelay) {
		return exitcode.Errorf(exitcode.Unavailable, "interrupted: node %d was not changed", node)
	}
	return nil
}

func downNodes(s *engine.ClusterStatus) (down []ids.NodeID) {
	for _, b := range s.Brokers {
		if b.State == stateFenced {
			down = append(down, b.Node)
		}
	}
	return down
}

// deregister removes a node that has no replicas. It waits until the node has left the cluster, because until then the
// cluster might need the node's Raft vote. It does not wait if the client is connected to the node being removed,
// because that node cannot report its own removal.
func (c *Client) deregister(ctx context.Context, node int32, connectedToNode bool) error {
	if err := c.post(ctx, "/cluster/remove-node", url.Values{"node": {fmt.Sprint(node)}}); err != nil {
		return err
	}
	if connectedToNode {
		return c.printf("node %d is being removed: let it run until it stops, then delete its directory\n", node)
	}
	for {
		_, b, err := c.nodeStatus(ctx, node)
		if err == nil && b == nil {
			return c.printf("node %d is removed: its directory can be deleted\n", node)
		}
		if err = cmp.Or(err, pause(ctx)); err != nil {
			return err
		}
	}
}

// nodeStatus returns the status of the cluster and the entry of one node. The entry is nil if there is no such node.
func (c *Client) nodeStatus(ctx context.Context, node int32) (*engine.ClusterStatus, *engine.BrokerStatus, error) {
	s, err := fetch[engine.ClusterStatus](ctx, c, http.MethodGet, "/cluster", nil)
	if err != nil {
		return nil, nil, err
	}
	i := slices.IndexFunc(s.Brokers, func(b engine.BrokerStatus) bool { return b.Node == ids.NodeID(node) })
	if i < 0 {
		return s, nil, nil
	}
	return s, &s.Brokers[i], nil
}

// Moving reports whether a partition has a reassignment in progress that can finish. A reassignment can finish only if
// a majority of the partition's old replicas is online.
func Moving(p engine.PartitionLayout) bool {
	old, up := 0, 0
	for _, n := range p.Replicas {
		if !slices.Contains(p.Adding, n) {
			old++
			if !slices.Contains(p.Offline, n) {
				up++
			}
		}
	}
	return len(p.Adding)+len(p.Removing) > 0 && 2*up > old
}

// pause waits for pollInterval, or until ctx is done.
func pause(ctx context.Context) error {
	if !sleep.For(ctx, pollInterval) {
		return exitcode.Wrap(exitcode.Unavailable, ctx.Err())
	}
	return nil
}
