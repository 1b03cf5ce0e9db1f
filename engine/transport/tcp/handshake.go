package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/internal/crc32c"
)

// Magic holds the first bytes on a connection, in both directions. A shared listener uses it to recognise the protocol.
const Magic = "DYN1"

// version is the protocol version. The first 8 bytes of the handshake request and the whole reply have the same layout
// in every version, so that any peer can read a refusal.
const version = 1

const (
	helloPrefix   = 8 // magic, version u16, n u16
	helloBytesMin = 4 + 4 + 1 + 1 + 4
	helloBytesMax = helloBytesMin + clusterBytesMax
	answerBytes   = 20
)

// code says whether the accepting node accepted the handshake, or why it refused.
type code uint8

const (
	codeOK code = iota
	codeForeignCluster
	codeWrongNode
	codeVersion
	codeMalformed
	codeOtherTransport
)

// refusals maps each refusal code to its error.
var refusals = map[code]error{
	codeForeignCluster: ErrForeignCluster,
	codeWrongNode:      ErrWrongNode,
	codeVersion:        ErrVersion,
	codeMalformed:      ErrProtocol,
	codeOtherTransport: ErrOtherTransport,
}

// codeOf returns the refusal code for err. It returns codeOK for nil and for errors that are not reported to the peer.
func codeOf(err error) code {
	for c, e := range refusals {
		if errors.Is(err, e) {
			return c
		}
	}
	return codeOK
}

// hello is the handshake request, which the dialling node sends first.
type hello struct {
	cluster  string
	from, to ids.NodeID
	lane     transport.Lane
}

func (h hello) append(b []byte) []byte {
	start := len(b)
	b = append(b, Magic...)
	b = binary.LittleEndian.AppendUint16(b, version)
	b = binary.LittleEndian.AppendUint16(b, uint16(helloBytesMin+len(h.cluster)))
	b = binary.LittleEndian.AppendUint32(b, uint32(h.from))
	b = binary.LittleEndian.AppendUint32(b, uint32(h.to))
	b = append(b, byte(h.lane), byte(len(h.cluster)))
	b = append(b, h.cluster...)
	return binary.LittleEndian.AppendUint32(b, crc32c.Checksum(b[start:]))
}

// readHello reads exactly the bytes of a handshake request. If it fails with ErrVersion or ErrProtocol, the caller
// should send the peer a refusal. After errClosedEarly, errHandshakeTimeout or errUnknownProtocol, the caller should
// send nothing.
func readHello(r io.Reader) (hello, error) {
	var b [helloPrefix + helloBytesMax]byte
	if n, err := io.ReadFull(r, b[:helloPrefix]); err != nil {
		return hello{}, helloReadError(b[:n], err)
	}
	n := int(binary.LittleEndian.Uint16(b[6:]))
	switch v := binary.LittleEndian.Uint16(b[4:]); {
	case string(b[:len(Magic)]) != Magic:
		return hello{}, fmt.Errorf("%w: connection begins with %q", errUnknownProtocol, b[:len(Magic)])
	case v != version:
		return hello{}, skip(r, n, fmt.Errorf("%w: got version %d, want %d", ErrVersion, v, version))
	case n < helloBytesMin || n > helloBytesMax:
		return hello{}, skip(r, n, fmt.Errorf("%w: hello has an invalid length of %d bytes", ErrProtocol, n))
	}
	whole := b[:helloPrefix+n]
	if _, err := io.ReadFull(r, whole[helloPrefix:]); err != nil {
		return hello{}, helloReadError(whole, err)
	}
	end := len(whole) - 4
	h := hello{
		from:    ids.NodeID(binary.LittleEndian.Uint32(b[8:])),
		to:      ids.NodeID(binary.LittleEndian.Uint32(b[12:])),
		lane:    transport.Lane(b[16]),
		cluster: string(whole[18:end]),
	}
	intact := crc32c.Checksum(whole[:end]) == binary.LittleEndian.Uint32(whole[end:]) && len(h.cluster) == int(b[17])
	if !intact || h.from <= 0 || h.lane >= transport.Lanes {
		return hello{}, fmt.Errorf("%w: invalid hello %x", ErrProtocol, whole)
	}
	return h, nil
}

// skip discards the rest of a refused handshake request. Closing a socket with unread data would reset the connection,
// and the reply would be lost.
func skip(r io.Reader, n int, refusal error) error {
	if _, err := io.CopyN(io.Discard, r, int64(n)); err != nil {
		return helloReadError([]byte(Magic), err)
	}
	return refusal
}

func helloReadError(got []byte, err error) error {
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return errHandshakeTimeout
	case len(got) == 0 && (errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return fmt.Errorf("%w: %w", errClosedEarly, err)
	}
	return fmt.Errorf("%w: %w", errUnknownProtocol, err)
}

// check returns an error if the handshake request is meant for another cluster or another node.
func (c *Config) check(h hello) error {
	switch {
	case h.cluster != c.ClusterID:
		return fmt.Errorf("%w: %q", ErrForeignCluster, h.cluster)
	case h.to != c.Node:
		return fmt.Errorf("%w: peer wants node %d, but this is node %d", ErrWrongNode, h.to, c.Node)
	}
	return nil
}

// answer is the accepting node's reply to a handshake request.
type answer struct {
	version  uint16
	code     code
	node     ids.NodeID
	frameMax uint32
}

func (a answer) append(b []byte) []byte {
	start := len(b)
	b = append(b, Magic...)
	b = binary.LittleEndian.AppendUint16(b, a.version)
	b = append(b, byte(a.code), 0)
	b = binary.LittleEndian.AppendUint32(b, uint32(a.node))
	b = binary.LittleEndian.AppendUint32(b, a.frameMax)
	return binary.LittleEndian.AppendUint32(b, crc32c.Checksum(b[start:]))
}

func readAnswer(r io.Reader) (answer, error) {
	var b [answerBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return answer{}, err
	}
	const end = answerBytes - 4
	if string(b[:len(Magic)]) != Magic || crc32c.Checksum(b[:end]) != binary.LittleEndian.Uint32(b[end:]) {
		return answer{}, fmt.Errorf("%w: invalid handshake response %x", ErrProtocol, b)
	}
	return answer{
		version:  binary.LittleEndian.Uint16(b[4:]),
		code:     code(b[6]),
		node:     ids.NodeID(binary.LittleEndian.Uint32(b[8:])),
		frameMax: binary.LittleEndian.Uint32(b[12:]),
	}, nil
}

// handshake performs the dialling side of the handshake and returns the largest frame size that the peer accepts. It
// fails with ErrForeignCluster, ErrWrongNode, ErrVersion, ErrProtocol, ErrOtherTransport or a network error.
func handshake(nc net.Conn, h hello) (frameMax int, err error) {
	if _, err := nc.Write(h.append(nil)); err != nil {
		return 0, err
	}
	a, err := readAnswer(nc)
	if err != nil {
		return 0, fmt.Errorf("read the handshake response: %w", err)
	}
	frameMaxValid := a.frameMax >= frameBytesMaxMin && a.frameMax <= frameBytesMaxMax
	switch refusal := refusals[a.code]; {
	case refusal != nil:
		return 0, fmt.Errorf("%w: refused by node %d, which uses protocol version %d", refusal, a.node, a.version)
	case a.code != codeOK || a.version != version || !frameMaxValid:
		return 0, fmt.Errorf("%w: invalid handshake response %+v", ErrProtocol, a)
	case a.node != h.to:
		return 0, fmt.Errorf("%w: node %d answered, want node %d", ErrWrongNode, a.node, h.to)
	}
	return int(a.frameMax), nil
}
