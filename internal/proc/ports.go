package proc

import (
	"errors"
	"fmt"
	"net"
	"syscall"
	"time"
)

const (
	PortStep   = 10  // maximum number of nodes per cluster
	RaftOffset = 100 // the Raft port is the Kafka port + 100, the admin port is the Kafka port + 200
	portTries  = 200 // these tries cover 6,000 ports

	startAllowance = time.Minute // how long FreePorts reserves the ports for nodes that do not listen yet
)

// FreePorts is like ReservePorts, but releases the ports by itself when the nodes have had time to listen.
func FreePorts(first, nodes int) (int, error) {
	port, release, err := ReservePorts(first, nodes)
	time.AfterFunc(startAllowance, release)
	return port, err
}

// ReservePorts finds free Kafka, Raft and admin ports at or above first for the given number of nodes, and returns the
// first Kafka port. Other calls in any process skip these ports until release is called, even while no node listens.
//
// The reservation is a UDP socket with the number of the first port. Like the ports, it belongs to one network
// namespace, and the kernel releases it if the process dies.
func ReservePorts(first, nodes int) (port int, release func(), err error) {
	if nodes < 1 || nodes > PortStep {
		return 0, func() {}, fmt.Errorf("%w the broker with %d nodes: want 1 to %d", ErrStart, nodes, PortStep)
	}
	for try := range portTries {
		base := first + try/PortStep*3*RaftOffset + try%PortStep*PortStep
		reservation, err := net.ListenPacket("udp", fmt.Sprint("127.0.0.1:", base))
		if errors.Is(err, syscall.EADDRINUSE) {
			continue
		} else if err != nil {
			return 0, func() {}, fmt.Errorf("%w the broker: reserve its ports: %w", ErrStart, err)
		}
		release := func() { _ = reservation.Close() }
		if PortsFree(base, nodes) {
			return base, release, nil
		}
		release()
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
