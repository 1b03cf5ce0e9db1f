package tcp

import (
	"net"
	"time"

	"dyno/engine/ids"
)

// Refuse rejects the handshake of a peer's TCP transport and closes the connection, so that the peer fails with
// ErrOtherTransport. A node that uses a different Raft transport calls Refuse. It waits at most 2 s for the handshake.
func Refuse(nc net.Conn, node ids.NodeID) {
	defer closeNow(nc)
	var c Config
	c.setDefaults()
	_ = nc.SetDeadline(time.Now().Add(c.HandshakeTimeout))
	if _, err := readHello(nc); err == nil || codeOf(err) != codeOK {
		a := answer{version: version, code: codeOtherTransport, node: node, frameMax: uint32(c.FrameBytesMax)}
		_, _ = nc.Write(a.append(nil))
	}
}
