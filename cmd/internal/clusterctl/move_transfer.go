package clusterctl

import (
	"context"
	"fmt"
	"net/url"
	"strings"
)

// Move reassigns a partition to the given nodes. The first node becomes the preferred leader. An empty list cancels a
// move in progress.
func (c *Client) Move(ctx context.Context, topic string, partition int32, nodes []string) error {
	return c.post(ctx, "/cluster/move",
		url.Values{"topic": {topic}, "partition": {fmt.Sprint(partition)}, "nodes": {strings.Join(nodes, ",")}})
}

// Transfer transfers the leadership of a partition to its preferred replica.
func (c *Client) Transfer(ctx context.Context, topic string, partition int32) error {
	return c.post(ctx, "/cluster/transfer", url.Values{"topic": {topic}, "partition": {fmt.Sprint(partition)}})
}
