package kafka

import (
	"context"
	"time"

	"dyno/engine/ids"
)

// The timeout field of a request does not limit the whole request in Kafka. Its meaning depends on the API:
//   - In ListOffsets, it limits only a lookup in tiered storage. kafka-python sends 0.
//   - In Produce and DeleteRecords, it limits only the wait for followers. The leader's own work always completes.
//   - In a request to the controller, it limits the wait until the work starts. With a timeout of 0 or less, the
//     request gets REQUEST_TIMED_OUT and has no effect. ListPartitionReassignments ignores its timeout.
//
// Work that Kafka does without a time limit gets at least Config.RequestTimeout, or listOffsetsWaitMin.

// timeout converts a client's timeout to a duration between 0 and TimeoutMax.
func (s *Server) timeout(ms int32) time.Duration {
	return min(max(time.Duration(ms)*time.Millisecond, 0), s.cfg.TimeoutMax)
}

// deadline returns the context for a Backend call. It lasts for Config.RequestTimeout, or for the client's timeout of
// ms milliseconds if that is longer. A request without a timeout field passes -1.
func (c *conn) deadline(ms int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, max(c.srv.cfg.RequestTimeout, c.srv.timeout(ms)))
}

// controllerDeadline returns the context for a change of the metadata, which ends with the client's timeout. A handler
// must not start a change after the context has ended, because the Backend may still commit the change.
func (c *conn) controllerDeadline(ms int32) (context.Context, context.CancelFunc) {
	return context.WithTimeout(c.ctx, c.srv.timeout(ms))
}

// replicatedPartition is a Partition that knows its replicas. Any other Partition is assumed to have followers.
type replicatedPartition interface {
	Nodes() map[ids.ReplicaID]ids.NodeID
}

// finalDeadline returns when p times out, given that the client's timeout has passed. A request that waits only for
// this node's disk gets Config.RequestTimeout in addition.
func (p *produce) finalDeadline() time.Duration {
	if p.awaitsFollowers() {
		return p.deadline
	}
	return p.deadline + p.c.srv.cfg.RequestTimeout
}

// awaitsFollowers reports whether the client has asked for acks=all, and a partition with followers has not answered.
func (p *produce) awaitsFollowers() bool {
	for i := 0; i < len(p.parts) && p.acks == -1; i++ {
		if d := &p.parts[i]; d.code == codeNone && !d.answered.Load() {
			if part, ok := d.part.(replicatedPartition); !ok || len(part.Nodes()) > 1 {
				return true
			}
		}
	}
	return false
}
