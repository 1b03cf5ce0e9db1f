package kafka

import (
	"context"
	"net"
	"time"

	"dyno/engine/coordinator"
	"dyno/internal/access"
)

// Groups locates the coordinators of consumer groups. It is safe for concurrent use.
type Groups interface {
	// Coordinator returns the broker that coordinates a group. The first call creates the offsets topic. It returns an
	// error if the group still has no coordinator after maxWait.
	Coordinator(ctx context.Context, group string, maxWait time.Duration) (Broker, error)
	// Shard returns the coordinator shard on this node that manages a group. It fails with coordinator.ErrLost or
	// coordinator.ErrLoading.
	Shard(group string) (*coordinator.Shard, error)
	// Shards returns all group coordinator shards on this node. It may fail with coordinator.ErrLoading.
	Shards() ([]*coordinator.Shard, error)
}

// shard returns the coordinator shard on this node that manages a group, or a Kafka error code. It checks the
// permission that the current request needs on the group.
func (c *conn) shard(group string) (*coordinator.Shard, int16) {
	if !c.wr.grant.allows(access.Group, group) {
		return nil, int16(codeGroupDenied)
	}
	if c.srv.cfg.Groups == nil {
		return nil, int16(codeNotCoordinator)
	}
	s, err := c.srv.cfg.Groups.Shard(group)
	return s, coordinator.CodeOf(err)
}

// countError adds an error code that the group coordinator returned to the server's statistics.
func (c *conn) countError(e int16) { c.srv.count.failed(code(e)) }

// client returns the id and host of this connection's client, in Kafka's format.
func (c *conn) client() coordinator.Client {
	host, _, err := net.SplitHostPort(c.nc.RemoteAddr().String())
	if err != nil {
		host = c.nc.RemoteAddr().String()
	}
	client := coordinator.Client{ID: c.wr.client, Host: "/" + access.JavaHost(host)}
	if c.srv.cfg.Guard.Checks() {
		who := c.who.Load()
		client.User, client.Alias = who.User, who.Alias
	}
	return client
}
