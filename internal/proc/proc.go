// Package proc starts and stops child processes, finds free ports for them, and waits for a local cluster to become
// ready. Each Process has one goroutine, which waits for the child to exit. Processes require Linux.
package proc

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"dyno/internal/sleep"
)

// ErrStart means that a process could not be started or did not become ready.
var ErrStart = errors.New("could not start")

const (
	PortStep   = 10  // maximum number of nodes per cluster
	RaftOffset = 100 // the Raft port is the Kafka port + 100, the admin port is the Kafka port + 200
	portTries  = 200 // these tries cover 6,000 ports
)

// reserved holds the first ports of the clusters that are starting, whose nodes may not listen yet.
var reserved sync.Map

// FreePorts finds free Kafka, Raft and admin ports at or above first for the given number of nodes, and returns the
// first Kafka port.
func FreePorts(first, nodes int) (int, error) {
	port, release, err := ReservePorts(first, nodes)
	release()
	return port, err
}

// ReservePorts is like FreePorts, but other calls in this process skip the ports until release is called.
func ReservePorts(first, nodes int) (port int, release func(), err error) {
	if nodes < 1 || nodes > PortStep {
		return 0, func() {}, fmt.Errorf("%w the broker with %d nodes: want 1 to %d", ErrStart, nodes, PortStep)
	}
	for try := range portTries {
		base := first + try/PortStep*3*RaftOffset + try%PortStep*PortStep
		if _, taken := reserved.LoadOrStore(base, true); taken {
			continue
		}
		if PortsFree(base, nodes) {
			return base, func() { reserved.Delete(base) }, nil
		}
		reserved.Delete(base)
	}
	return 0, func() {}, fmt.Errorf("%w the broker: no free port range at or above %d", ErrStart, first)
}

// PortsFree reports whether the Kafka, Raft and admin ports of all nodes are free. The first Kafka port is base.
func PortsFree(base, nodes int) bool {
	for i := range 3 * nodes {
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", base+i%nodes+i/nodes*RaftOffset))
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}

// Sleep waits for d. It returns ctx.Err() if ctx has ended.
func Sleep(ctx context.Context, d time.Duration) error {
	sleep.For(ctx, d)
	return ctx.Err()
}

// Poll calls ask at once and then in the given interval, until ask returns true or an error. If ctx ends first, Poll
// returns context.Cause(ctx).
func Poll(ctx context.Context, interval time.Duration, ask func() (bool, error)) error {
	for tick := time.Tick(interval); ; {
		if yes, err := ask(); yes || err != nil {
			return err
		}
		select {
		case <-tick:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
