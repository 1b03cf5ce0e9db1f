package clusterctl

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"dyno/engine"
)

// Move reassigns a partition to the given nodes. The first node becomes the preferred leader. An empty list cancels a
// move in progress. Move warns if a node is down, which is no error, because the move continues when the node returns.
func (c *Client) Move(ctx context.Context, topic string, partition int32, nodes []string) error {
	err := c.post(ctx, "/cluster/move",
		url.Values{"topic": {topic}, "partition": {fmt.Sprint(partition)}, "nodes": {strings.Join(nodes, ",")}})
	if err != nil || len(nodes) == 0 {
		return err
	}
	status, err := fetch[engine.ClusterStatus](ctx, c, http.MethodGet, "/cluster", nil)
	if err != nil {
		return nil // the move is recorded, and only the warning is missing
	}
	for _, node := range downNodes(status) {
		if slices.Contains(nodes, fmt.Sprint(node)) {
			fmt.Fprintf(c.Progress, "warning: node %d is down, and a new replica on it waits until it returns; "+
				"--cancel undoes the move\n", node)
		}
	}
	return nil
}

// Transfer transfers the leadership of a partition to its preferred replica.
func (c *Client) Transfer(ctx context.Context, topic string, partition int32) error {
	return c.post(ctx, "/cluster/transfer", url.Values{"topic": {topic}, "partition": {fmt.Sprint(partition)}})
}
