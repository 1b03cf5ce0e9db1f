package peers

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/transport/tcp"
)

// greetingMagic begins a greeting of format 1. Its first byte is that of TLS, because an older dyno then closes the
// connection without a warning. No version of TLS continues with the other bytes.
const greetingMagic = "\x16DI1"

// greetingBytesMax limits the JSON of a greeting.
const greetingBytesMax = 4 << 10

// greeting says who is at one end of a connection. The dialling node sends its greeting first, and the accepting node
// answers with its own. On the wire, greetingMagic and a big-endian uint16 with the length precede the JSON. A reader
// ignores unknown fields.
type greeting struct {
	Cluster     string           `json:"cluster"` // datadir.Dir.ClusterName
	Identity    datadir.Identity `json:"identity,omitzero"`
	Node        ids.NodeID       `json:"node"`
	Directory   string           `json:"directory"`
	Incarnation uint64           `json:"incarnation"`
	To          ids.NodeID       `json:"to,omitempty"`      // the node that is dialled, or anyNode
	Refused     bool             `json:"refused,omitempty"` // the accepting node closes the connection
}

// anyNode stands for whichever node of the cluster listens at an address.
const anyNode ids.NodeID = 0

// errNoGreeting means that the other end of a connection does not say which cluster it belongs to.
var errNoGreeting = errors.New("the peer does not present the identity of its cluster")

func (g greeting) write(w io.Writer) error {
	body, _ := json.Marshal(g) // cannot fail for these types
	_, err := w.Write(append(binary.BigEndian.AppendUint16([]byte(greetingMagic), uint16(len(body))), body...))
	return err
}

// readGreeting reads exactly the bytes of a greeting. It fails with tcp.ErrProtocol or a network error.
func readGreeting(r io.Reader) (g greeting, err error) {
	var head [prefixBytes + 2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return g, err
	}
	size := binary.BigEndian.Uint16(head[prefixBytes:])
	if string(head[:prefixBytes]) != greetingMagic || size > greetingBytesMax {
		return g, fmt.Errorf("%w: the greeting begins with %q", tcp.ErrProtocol, head)
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); err != nil {
		return g, err
	}
	if json.Unmarshal(body, &g) != nil || g.Node <= 0 || g.Cluster == "" {
		return greeting{}, fmt.Errorf("%w: invalid greeting %.80q", tcp.ErrProtocol, body)
	}
	return g, nil
}

// exchange sends g on a dialled connection, and returns the answer. It fails with errNoGreeting if the peer closes the
// connection instead, as an older dyno does.
func (g greeting) exchange(c net.Conn) (answer greeting, err error) {
	if err = g.write(c); err == nil {
		answer, err = readGreeting(c)
	}
	if closedByPeer(err) {
		err = fmt.Errorf("%w, so it is stopping or runs an older dyno: %w", errNoGreeting, err)
	}
	return answer, err
}

// checkPeer returns an error if the peer is known to belong to another cluster than g, or if the connection has reached
// another node than the one that was dialled. The errors are tcp.ErrForeignCluster and tcp.ErrWrongNode.
func (g greeting) checkPeer(peer greeting) error {
	switch {
	case peer.Cluster != g.Cluster:
		return fmt.Errorf("%w: node %d belongs to cluster %q, but this node belongs to %q", tcp.ErrForeignCluster,
			peer.Node, peer.Cluster, g.Cluster)
	case peer.Identity.Conflicts(g.Identity):
		return fmt.Errorf("%w with the id %q: node %d belongs to the cluster %v, but this node belongs to the "+
			"cluster %v", tcp.ErrForeignCluster, g.Cluster, peer.Node, peer.Identity, g.Identity)
	case g.To != anyNode && g.To != peer.Node:
		return fmt.Errorf("%w: node %d answers at the address of node %d", tcp.ErrWrongNode, peer.Node, g.To)
	case peer.To != anyNode && peer.To != g.Node:
		return fmt.Errorf("%w: node %d has dialled node %d, but this is node %d", tcp.ErrWrongNode, peer.Node, peer.To,
			g.Node)
	}
	return nil
}
