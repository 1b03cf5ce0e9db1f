package tcp

import (
	"net"
	"time"

	"dyno/engine/ids"
)

// Refuse is for a node that uses another transport. It answers the hello of a peer's TCP transport with a refusal and
// closes the connection, so the peer fails with ErrOtherTransport. Refuse waits at most 2 s for the hello.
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
