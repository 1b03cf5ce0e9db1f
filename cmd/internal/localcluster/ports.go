package localcluster

import (
	"net"
	"slices"
	"strconv"

	"dyno/cmd/internal/nodeconfig"
)

const (
	// RaftPortOffset and AdminPortOffset are added to the Kafka port of a node to get its other ports.
	RaftPortOffset  = 100
	AdminPortOffset = 200
)

// addr returns the loopback address of one of a node's ports. The port number is the node's Kafka port plus offset.
func (c *Config) addr(id, offset int) string {
	return "127.0.0.1:" + strconv.Itoa(c.KafkaPort+id-1+offset)
}

// bootstrap returns the Kafka addresses of all nodes.
func (c *Config) bootstrap() (addrs []string) {
	for id := 1; id <= c.Nodes; id++ {
		addrs = append(addrs, c.addr(id, 0))
	}
	return addrs
}

// shiftPorts returns the listeners with their ports raised by n, so that each node has its own ports.
func shiftPorts(listeners []nodeconfig.Listener, n int) []nodeconfig.Listener {
	listeners = slices.Clone(listeners)
	for i := range listeners {
		for _, addr := range []*string{&listeners[i].Listen, &listeners[i].Advertised} {
			host, port, _ := net.SplitHostPort(*addr)
			if number, _ := strconv.Atoi(port); number > 0 {
				*addr = net.JoinHostPort(host, strconv.Itoa(number+n))
			}
		}
	}
	return listeners
}
