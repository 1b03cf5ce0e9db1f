package floor

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kbin"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// versions lists the oldest and the newest version of each request. None of them is flexible.
var versions = map[kmsg.Key][2]int16{
	kmsg.Produce: {3, 8}, kmsg.Fetch: {4, 4}, kmsg.ListOffsets: {1, 3}, kmsg.Metadata: {1, 6},
	kmsg.ApiVersions: {0, 2}, kmsg.CreateTopics: {0, 4}, kmsg.InitProducerID: {0, 1},
}

const (
	sizeBytes = 4 // each request and each response begins with its size
	// bufferBytesMin is the first size of a client's buffer, which doubles whenever a read fills it.
	bufferBytesMin = 64 << 10
)

var errNotServed = errors.New("the floor does not serve this request")

// client is a connection of a Kafka client.
type client struct {
	socket
	unread  []byte
	replies []reply // in the order of the requests
}

// reply is a response that waits for its turn.
type reply struct {
	correlation int32
	response    kmsg.Response
	// These are the lengths of the node's stream that must be synced on this node, and on a majority.
	synced, committed int64

	fetch    *kmsg.FetchRequest // if set, the response is built once it has its MinBytes, or at the deadline
	deadline time.Time
	enoughAt int64 // the committed length of the stream below which the fetch cannot have its MinBytes
}

// readRequests reads from a client, and handles all complete requests.
func (n *node) readRequests(c *client) {
	got := c.read(c.unread[len(c.unread):cap(c.unread)])
	c.unread = c.unread[:len(c.unread)+got]
	if len(c.unread) == cap(c.unread) && int64(cap(c.unread)) < n.window() {
		c.unread = slices.Grow(c.unread, len(c.unread))
	}
	rest := c.unread
	for len(rest) >= sizeBytes && c.err == nil {
		end := sizeBytes + int64(binary.BigEndian.Uint32(rest))
		if end > n.window() {
			c.err = errNotServed
		} else if end > int64(len(rest)) {
			break
		} else {
			c.err = n.handle(c, rest[sizeBytes:end])
			rest = rest[end:]
		}
	}
	if len(rest) < len(c.unread) {
		c.unread = c.unread[:copy(c.unread, rest)]
	}
}

func (n *node) handle(c *client, frame []byte) (err error) {
	header := kbin.Reader{Src: frame}
	key, version := kmsg.Key(header.Int16()), header.Int16()
	r := reply{correlation: header.Int32()}
	header.NullableString() // the client id
	served, known := versions[key]
	if key == kmsg.ApiVersions {
		r.response = apiVersions(version)
		c.replies = append(c.replies, r)
		return nil
	}
	isServed := known && version >= served[0] && version <= served[1]
	if !isServed || !header.Ok() {
		return errNotServed
	}
	request := key.Request()
	request.SetVersion(version)
	if err := request.ReadFrom(header.Src); err != nil {
		return err
	}
	switch q := request.(type) {
	case *kmsg.ProduceRequest:
		r.response, err = n.produce(q)
		if q.Acks == 0 {
			return err
		}
		r.synced = n.appended
		if q.Acks < 0 {
			r.committed = n.appended
		}
	case *kmsg.FetchRequest:
		r.fetch, r.deadline = q, time.Now().Add(time.Duration(q.MaxWaitMillis)*time.Millisecond)
	case *kmsg.ListOffsetsRequest:
		r.response, err = n.listOffsets(q)
	case *kmsg.MetadataRequest:
		r.response = n.cluster.metadata(q)
	case *kmsg.CreateTopicsRequest:
		r.response = n.cluster.createTopics(q)
	case *kmsg.InitProducerIDRequest:
		r.response = &kmsg.InitProducerIDResponse{Version: version, ProducerID: n.cluster.producers.Add(1)}
	}
	if err == nil {
		c.replies = append(c.replies, r)
	}
	return err
}

func apiVersions(version int16) kmsg.Response {
	response := &kmsg.ApiVersionsResponse{Version: version}
	if version > versions[kmsg.ApiVersions][1] {
		response.Version, response.ErrorCode = 0, kerr.UnsupportedVersion.Code
	}
	for key, served := range versions {
		response.ApiKeys = append(response.ApiKeys,
			kmsg.ApiVersionsResponseApiKey{ApiKey: key.Int16(), MinVersion: served[0], MaxVersion: served[1]})
	}
	return response
}

// queueReplies queues the responses that are due.
func (n *node) queueReplies(c *client) {
	done := 0
	for ; done < len(c.replies); done++ {
		r := &c.replies[done]
		if r.synced > n.synced || r.committed > n.committed() {
			break
		}
		parts := [][]byte{kbin.AppendInt32(make([]byte, sizeBytes, 256), r.correlation)}
		if r.fetch == nil {
			parts[0] = r.response.AppendTo(parts[0])
		} else if n.fetchIsDue(r) {
			parts = n.appendFetchResponse(parts, r.fetch)
		} else {
			break
		}
		size := -sizeBytes
		for _, part := range parts {
			size += len(part)
			c.send(part)
		}
		binary.BigEndian.PutUint32(parts[0], uint32(size))
	}
	c.replies = slices.Delete(c.replies, 0, done)
}
