//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"dyno/engine"
	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/metadata"

	"github.com/spf13/cobra"
)

// nodeChange is one run of a command that changes which nodes a cluster has.
type nodeChange struct {
	*cobra.Command
	admin      string
	node, with int32
	dry        bool
	fewerRacks bool
}

// nodeCommand completes a command that names a node, and may empty it; do carries it out.
func nodeCommand(address *string, empties bool, cmd *cobra.Command, do func(*nodeChange) error) *cobra.Command {
	c := &nodeChange{Command: cmd}
	if empties {
		fewerRacksFlag(cmd, &c.fewerRacks)
	}
	cmd.Args = noArgs
	cmd.RunE = func(*cobra.Command, []string) error {
		if c.admin = *address; c.node <= 0 {
			return usageError("want --node N, above 0")
		}
		return do(c)
	}
	cmd.Flags().Int32Var(&c.node, "node", 0, "id of the node")
	cmd.Flags().BoolVar(&c.dry, "dry-run", false, "show what would be copied, and change nothing")
	return cmd
}

func newClusterAddNode(address *string) *cobra.Command {
	return nodeCommand(address, false, &cobra.Command{
		Use:   "add-node --node N [--dry-run]",
		Short: "Give a new node a place in the cluster",
		Long: `Give a new node a place in the cluster. Then start it with an empty directory, the cluster's id, and the address of any node
that runs. It gets its part of the replicas by itself.`,
		Example: "  dyno cluster add-node --node 4 --admin 10.0.0.1:9292\n\n" +
			"  # on the new machine:\n" +
			"  dyno format --data ./data --cluster-id lab --node-id 4\n" +
			"  dyno serve --data ./data --kafka 10.0.0.4:9092 --raft 10.0.0.4:9192 --peers 1@10.0.0.1:9192,4@10.0.0.4:9192",
	}, func(c *nodeChange) error {
		if c.dry {
			return c.preview(url.Values{"join": {fmt.Sprint(c.node)}})
		}
		return c.add(c.node)
	})
}

func newClusterRemoveNode(address *string) *cobra.Command {
	return nodeCommand(address, true, &cobra.Command{
		Use:   "remove-node --node N [--dry-run]",
		Short: "Give a node's replicas to the others, and end its place in the cluster",
		Long: `Give a node's replicas to the others, wait until they are there, and end its place in the cluster for ever: the node stops.
Where the command is cut off, the replicas go on moving, and the same command goes on; dyno cluster rebalance --cancel takes that
back. It is refused where the others could not hold the replicas, or would be without a majority that is up; and without
--fewer-racks where partitions would be on fewer racks or sites.`,
		Example: "  dyno cluster remove-node --node 4 --dry-run   # what would be copied, and how long at the least?\n" +
			"  dyno cluster remove-node --node 4",
	}, func(c *nodeChange) error {
		if c.dry {
			return c.preview(url.Values{"empty": {fmt.Sprint(c.node)}})
		}
		return c.remove()
	})
}

func newClusterReplaceNode(address *string) *cobra.Command {
	var with int32
	cmd := nodeCommand(address, true, &cobra.Command{
		Use:   "replace-node --node N --with M [--dry-run]",
		Short: "Put a new node in the place of another one",
		Long: `Give a new node a place in the cluster, wait until you have started it, and then remove the other one as remove-node does.
Where the command is cut off, the same command goes on.`,
		Example: "  dyno cluster replace-node --node 2 --with 4",
	}, func(c *nodeChange) error {
		switch c.with = with; {
		case with <= 0 || with == c.node:
			return usageError("want --with M, the id of the new node")
		case c.dry:
			return c.preview(url.Values{"empty": {fmt.Sprint(c.node)}, "join": {fmt.Sprint(with)}})
		}
		return c.replace()
	})
	cmd.Flags().Int32Var(&with, "with", 0, "id of the new node")
	return cmd
}

// preview shows the plan that a change would lead to.
func (c *nodeChange) preview(v url.Values) error {
	v.Set("dry", "true")
	p, err := c.rebalance(v)
	if err != nil {
		return err
	}
	return printPlan(c.OutOrStdout(), p)
}

func (c *nodeChange) rebalance(v url.Values) (*admin.Plan, error) {
	if c.fewerRacks {
		v.Set("fewer_racks", "true")
	}
	b, err := ask(c.Context(), http.MethodPost, c.admin, "/cluster/rebalance", v)
	if err != nil {
		return nil, err
	}
	p := new(admin.Plan)
	if err := json.Unmarshal(b, p); err != nil {
		return nil, nodeError(fmt.Errorf("%s answers something else: %w", c.admin, err))
	}
	return p, nil
}

func (c *nodeChange) post(page string, node int32) error {
	_, err := ask(c.Context(), http.MethodPost, c.admin, page, url.Values{"node": {fmt.Sprint(node)}})
	return err
}

func (c *nodeChange) add(node int32) error {
	err := c.post("/cluster/add-node", node)
	if err == nil {
		_, err = fmt.Fprintf(c.OutOrStdout(), "node %d has a place: format an empty directory for it and start it, with the address of any node in --peers\n", node)
	}
	return err
}

// status is the cluster as the node that is asked sees it, and one of its nodes; nil where there is none.
func (c *nodeChange) status(node int32) (s *engine.ClusterStatus, b *engine.BrokerStatus, err error) {
	if s, err = clusterStatus(c.Context(), c.admin); err != nil {
		return nil, nil, err
	}
	if i := slices.IndexFunc(s.Brokers, func(b engine.BrokerStatus) bool { return b.Node == ids.NodeID(node) }); i >= 0 {
		b = &s.Brokers[i]
	}
	return s, b, nil
}

// replace adds a node, and removes another one once it serves.
func (c *nodeChange) replace() error {
	_, old, err := c.status(c.node)
	if err == nil && old == nil {
		err = usageError("the cluster has no node %d", c.node)
	}
	_, fresh, asked := c.status(c.with)
	if err == nil {
		err = asked
	}
	if err == nil && fresh == nil {
		err = c.add(c.with)
	} else if err == nil {
		fmt.Fprintf(c.ErrOrStderr(), "node %d is in the cluster already: none is added\n", c.with)
	}
	for err == nil && (fresh == nil || fresh.State != engine.StateServing) {
		if fresh != nil && fresh.State == engine.StateEmptied {
			return usageError("node %d is to hold nothing: take that back with dyno cluster rebalance --cancel", c.with)
		}
		if err = wait(c.Context()); err == nil {
			_, fresh, err = c.status(c.with)
		}
	}
	if err != nil {
		return err
	}
	return c.remove()
}

// planTries is how often a plan may be refused: the cluster may begin one of its own at that moment.
const planTries = 3

// remove empties a node and ends its place.
func (c *nodeChange) remove() error {
	for told, planned, refused := 0, false, 0; ; {
		s, b, err := c.status(c.node)
		if err != nil {
			return err
		}
		if b == nil || b.Holds == 0 {
			return c.end(s.Seen == ids.NodeID(c.node))
		}
		if planned && b.State == engine.StateServing && s.Level >= metadata.LevelSites {
			return nodeError(fmt.Errorf("node %d stays: somebody has taken back that it is to be emptied", c.node))
		}
		lost := func(p engine.PartitionLayout) bool { // a plan takes such a move back
			return slices.Contains(p.Adding, b.Node) && slices.Contains(p.Offline, b.Node)
		}
		if !slices.ContainsFunc(s.Partitions, moving) || slices.ContainsFunc(s.Partitions, lost) {
			_, err := c.rebalance(url.Values{"empty": {fmt.Sprint(c.node)}})
			if planned = err == nil; planned {
				refused = 0
			} else if refused++; refused == planTries {
				return err
			}
		}
		if b.Holds != told {
			told = b.Holds
			fmt.Fprintf(c.ErrOrStderr(), "replicas that node %d still holds: %d\n", c.node, told)
		}
		if err := wait(c.Context()); err != nil {
			return err
		}
	}
}

// end ends the place of a node that holds nothing, and waits until the others go on without it: until then they may
// need its vote. If it is the one that is asked, it cannot tell that.
func (c *nodeChange) end(asked bool) error {
	if err := c.post("/cluster/remove-node", c.node); err != nil {
		return err
	}
	if asked {
		_, err := fmt.Fprintf(c.OutOrStdout(), "node %d is being removed: let it run until it stops by itself, then delete its directory\n", c.node)
		return err
	}
	for {
		_, b, err := c.status(c.node)
		if err == nil && b == nil {
			_, err = fmt.Fprintf(c.OutOrStdout(), "node %d is removed: its directory can be deleted\n", c.node)
			return err
		}
		if err = cmp.Or(err, wait(c.Context())); err != nil {
			return err
		}
	}
}

// moving says whether replicas of a partition are on their way, and will get there: its old ones have a majority that is up.
func moving(p engine.PartitionLayout) bool {
	old, up := 0, 0
	for _, n := range p.Replicas {
		if !slices.Contains(p.Adding, n) {
			if old++; !slices.Contains(p.Offline, n) {
				up++
			}
		}
	}
	return len(p.Adding)+len(p.Removing) > 0 && 2*up > old
}

// wait is the time between two looks at the cluster.
func wait(ctx context.Context) error {
	select {
	case <-time.After(500 * time.Millisecond):
		return nil
	case <-ctx.Done():
		return nodeError(ctx.Err())
	}
}
