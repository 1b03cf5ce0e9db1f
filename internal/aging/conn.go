package aging

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// requestTimeout is the timeout in a request. The load waits twice as long for the response.
const (
	requestTimeout   = 30 * time.Second
	requestTimeoutMS = int32(requestTimeout / time.Millisecond)
)

// versions has the version of each request that the load sends. These versions name topics instead of using their ids.
var versions = map[kmsg.Key]int16{
	kmsg.Produce: 9, kmsg.Fetch: 12, kmsg.ListOffsets: 6, kmsg.Metadata: 12, kmsg.OffsetCommit: 9,
	kmsg.FindCoordinator: 3, kmsg.JoinGroup: 7, kmsg.LeaveGroup: 2, kmsg.SyncGroup: 3, kmsg.CreateTopics: 5,
	kmsg.DeleteTopics: 4, kmsg.DeleteRecords: 1, kmsg.InitProducerID: 2, kmsg.AddPartitionsToTxn: 3,
	kmsg.AddOffsetsToTxn: 3, kmsg.EndTxn: 3, kmsg.TxnOffsetCommit: 3, kmsg.DeleteGroups: 2,
	kmsg.AlterPartitionAssignments: 0, kmsg.AlterClientQuotas: 1, kmsg.ConsumerGroupHeartbeat: 1,
}

// conn is a connection to a broker. Requests may be pipelined.
type conn struct {
	net.Conn
	formatter *kmsg.RequestFormatter
	buffer    []byte
}

func (l *Load) dial(ctx context.Context, addr, clientID string) (*conn, error) {
	c, err := l.cluster.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return &conn{Conn: c, formatter: kmsg.NewRequestFormatter(kmsg.FormatterClientID(clientID))}, nil
}

func (c *conn) send(req kmsg.Request) error {
	req.SetVersion(versions[kmsg.Key(req.Key())])
	c.buffer = c.formatter.AppendRequest(c.buffer[:0], req, 0)
	_, err := c.Write(c.buffer)
	return err
}

// receive reads the response to the oldest unanswered request. The response's byte slices are valid until the next use
// of the connection.
func (c *conn) receive(req kmsg.Request) (kmsg.Response, error) {
	if err := c.SetReadDeadline(time.Now().Add(2 * requestTimeout)); err != nil {
		return nil, err
	}
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, fmt.Errorf("read the response to %s: %w", kmsg.NameForKey(req.Key()), err)
	}
	n := int(binary.BigEndian.Uint32(size[:]))
	c.buffer = slices.Grow(c.buffer[:0], n)[:n]
	if _, err := io.ReadFull(c, c.buffer); err != nil {
		return nil, fmt.Errorf("read the response to %s: %w", kmsg.NameForKey(req.Key()), err)
	}
	resp, header := req.ResponseKind(), 4 // the correlation id
	if resp.IsFlexible() {
		header++ // an empty list of tags
	}
	return resp, resp.ReadFrom(c.buffer[min(header, n):])
}

// Request implements kmsg.Requestor.
func (c *conn) Request(_ context.Context, req kmsg.Request) (kmsg.Response, error) {
	if err := c.send(req); err != nil {
		return nil, err
	}
	return c.receive(req)
}
