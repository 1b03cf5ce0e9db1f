package process

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"strconv"
)

// RebalancePlan estimates the data that a rebalance would copy.
type RebalancePlan struct {
	Bytes   int64   `json:"bytes"`
	Seconds float64 `json:"seconds"` // minimum copy time, given a node's send rate limit
}

// PlanForOneMore returns the rebalance plan for adding one node, without executing it.
func (c *Cluster) PlanForOneMore(ctx context.Context, client *http.Client) (p RebalancePlan, err error) {
	var page bytes.Buffer
	url := AdminURL(c.Nodes[0].Admin, fmt.Sprint("/cluster/rebalance?dry=true&join=", len(c.Nodes)+1))
	if err = fetch(ctx, client, http.MethodPost, url, fileTimeout, &page); err == nil {
		err = json.Unmarshal(page.Bytes(), &p)
	}
	return p, err
}

// Add adds a node to the cluster with the same commands that an operator would use. dir is the node's data directory,
// and any further arguments are passed to `dyno serve`. Add does not wait until the node is ready.
func (c *Cluster) Add(ctx context.Context, client *http.Client, dir string, more ...string) error {
	l, err := c.Layout(ctx, client, 0)
	if err != nil {
		return err
	}
	port, err := FreePorts(1)
	if err != nil {
		return err
	}
	at := func(offset int) string { return fmt.Sprint("127.0.0.1:", port+offset) }
	first := c.Nodes[0]
	n := Node{ID: len(c.Nodes) + 1, Kafka: at(0), Raft: at(RaftOffset), Admin: at(2 * RaftOffset)}
	id := strconv.Itoa(n.ID)
	for _, args := range [][]string{
		{"cluster", "add-node", "--node", id, "--admin", first.Admin},
		{"format", "--data", dir, "--cluster-id", l.ID, "--node-id", id},
	} {
		cmd := exec.CommandContext(ctx, c.dyno[0], slices.Concat(c.dyno[1:], args)...)
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%w node %d (%v): %s", ErrStart, n.ID, err, out)
		}
	}
	c.Nodes, c.Restarted = append(c.Nodes, n), append(c.Restarted, nil)
	return c.serve(len(c.Nodes)-1,
		append([]string{"--data", dir, "--kafka", n.Kafka, "--raft", n.Raft, "--admin", n.Admin,
			"--peers", fmt.Sprintf("%d@%s,%d@%s", first.ID, first.Raft, n.ID, n.Raft)}, more...)...)
}

// Even reports whether the replica counts of the nodes differ by at most one and no reassignment is in progress.
func (l *layout) Even(nodes int) bool {
	held := make([]int, nodes)
	for _, p := range l.Partitions {
		if len(p.Adding)+len(p.Removing) > 0 {
			return false
		}
		for _, id := range p.Replicas {
			held[id-1]++
		}
	}
	return slices.Max(held) <= slices.Min(held)+1
}
