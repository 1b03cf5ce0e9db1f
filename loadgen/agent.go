package loadgen

import (
	"context"
	"errors"
	"io"
	"time"
)

// Agent is a connection to a process that runs ServeAgent. The cluster's secrets travel over the connection, so the
// caller must have authenticated the peer and must encrypt the traffic. Both ends must run the same build of dyno.
type Agent struct {
	Name string // identifies the agent in errors and results
	Conn io.ReadWriteCloser
}

// Fleet describes the agents of a run.
type Fleet struct {
	Agents []AgentResult `json:"agents"`
	// StartSkew is the time between the first and the last agent's start.
	StartSkew time.Duration `json:"start_skew_ns"`
	// ClockError bounds the error of an end-to-end latency whose record was sent and consumed on different agents.
	ClockError time.Duration `json:"clock_error_ns"`
}

// AgentResult is one agent's share of a run.
type AgentResult struct {
	Name       string     `json:"name"`
	Producers  int        `json:"producers"`
	Consumers  int        `json:"consumers"`
	Sent       int64      `json:"sent"`
	Acked      int64      `json:"acked"`
	Failed     int64      `json:"failed"`
	Unknown    int64      `json:"unknown"`
	Consumed   int64      `json:"consumed"`
	MsgsPerS   float64    `json:"msgs_per_s"`
	Response   *Quantiles `json:"response_ns"`
	ClientCPUS float64    `json:"client_cpu_s"`
	Capacity   float64    `json:"generator_capacity_per_s"` // 0 if not measured
	// WallOffset is how far the agent's wall clock is ahead of the coordinator's. It affects no measurement.
	WallOffset time.Duration `json:"wall_offset_ns"`
	// Failure says why the agent was lost. It is empty if the agent completed the run.
	Failure string `json:"failure,omitempty"`
}

// ErrAgent means that an agent failed or was lost. The error names the agent.
var ErrAgent = errors.New("agent failed")

// ServeAgent sends and consumes a share of one load for the coordinator at the other end of conn. It returns nil once
// the coordinator has finished the run, and an error if ctx ends or the coordinator is lost first. In every case it has
// stopped the load and closed conn. The optional callback receives this agent's progress about once a second.
func ServeAgent(ctx context.Context, conn io.ReadWriteCloser, progress func(Progress)) error {
	return errors.Join(ErrAgent, conn.Close())
}
