package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"dyno/engine/ids"
	"dyno/engine/internal/dialtarget"
)

// responseBytesMax bounds the size of a response. The largest responses are snapshots for a repair, whose size only
// the budgets of the other node limit.
const responseBytesMax = math.MaxInt32

// connectTimeout bounds one attempt to connect, which takes up to four round trips.
const connectTimeout = 2 * time.Second

// ClientConfig configures how a Client reaches its peers. Dial may return TLS connections.
type ClientConfig struct {
	// Addr returns the address of a node. It is called for every request and must not block.
	Addr func(ids.NodeID) (addr string, ok bool)
	Dial func(ctx context.Context, addr string) (net.Conn, error) // default: a plain TCP connection
	// Via, if set, returns the node that relays the calls to a node, or 0 if the direct link works. It must not block.
	Via func(ids.NodeID) ids.NodeID
}

// Client sends requests to other nodes. It is safe for concurrent use. It keeps one connection to each node that it
// has called.
type Client struct {
	cfg ClientConfig

	mu     sync.Mutex // guards the fields below; not held during a call
	conns  map[ids.NodeID]*nodeConn
	closed bool
}

// NewClient returns a client. Connections are opened on first use.
func NewClient(cfg ClientConfig) *Client {
	if cfg.Dial == nil {
		cfg.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", addr)
		}
	}
	return &Client{cfg: cfg, conns: map[ids.NodeID]*nodeConn{}}
}

// Close closes all connections, which fails the calls in flight. It is idempotent.
func (c *Client) Close() error {
	c.mu.Lock()
	conns := c.conns
	c.conns, c.closed = nil, true
	c.mu.Unlock()
	var first error
	for _, conn := range conns {
		if err := conn.Close(); err != nil && first == nil {
			first = err
		}
	}
	return first
}

// Hello introduces the calling node to another node. The response says whether the cluster knows the caller.
func (c *Client) Hello(ctx context.Context, to ids.NodeID, h Hello) (Welcome, error) {
	return call[Welcome](ctx, c, to, "Hello", h)
}

// Rejoin asks another node to propose the readmission of the calling node. It returns when a majority has committed the
// readmission. It may also return earlier, with an error that leaves the outcome unknown.
func (c *Client) Rejoin(ctx context.Context, to ids.NodeID, r Rejoin) (Rejoined, error) {
	return call[Rejoined](ctx, c, to, "Rejoin", r)
}

// Change forwards a metadata record to the node that is believed to be the controller.
func (c *Client) Change(ctx context.Context, to ids.NodeID, r Change) (Changed, error) {
	return call[Changed](ctx, c, to, "Change", r)
}

// Elect asks a node that holds a replica of a partition to transfer leadership to the preferred replica. It returns
// when the preferred replica leads.
func (c *Client) Elect(ctx context.Context, to ids.NodeID, e Elect) error {
	_, err := call[struct{}](ctx, c, to, "Elect", e)
	return err
}

// Rebalance asks the controller to rebalance the cluster and returns the plan.
func (c *Client) Rebalance(ctx context.Context, to ids.NodeID, r Rebalance) (Plan, error) {
	return call[Plan](ctx, c, to, "Rebalance", r)
}

// Sizes returns the sizes of the replicas on a node.
func (c *Client) Sizes(ctx context.Context, to ids.NodeID) (Sizes, error) {
	return call[Sizes](ctx, c, to, "Sizes", struct{}{})
}

// call sends one request and waits until the response arrives or ctx is done. It returns the node's *Error if the node
// rejected the request, and ErrUnreachable if no valid response arrived.
func call[Res any](ctx context.Context, c *Client, to ids.NodeID, name string, req any) (Res, error) {
	var res Res
	body, err := json.Marshal(req)
	if err != nil {
		return res, fmt.Errorf("%s to node %d: %w", name, to, err)
	}
	ctx, next := c.route(ctx, to, 0)
	out, err := c.invoke(ctx, next, name, wrapperspb.Bytes(body))
	if err != nil {
		return res, fmt.Errorf("%s to node %d: %w", name, to, err)
	}
	var r reply
	if err := json.Unmarshal(out.Value, &r); err != nil {
		return res, fmt.Errorf("%s to node %d: %w: decode response: %w", name, to, ErrUnreachable, err)
	}
	if r.Error != nil {
		return res, fmt.Errorf("%s to node %d: %w", name, to, r.Error)
	}
	if err := json.Unmarshal(r.Body, &res); err != nil {
		return res, fmt.Errorf("%s to node %d: %w: decode response body: %w", name, to, ErrUnreachable, err)
	}
	return res, nil
}

// invoke sends an encoded request over the direct link.
func (c *Client) invoke(
	ctx context.Context, to ids.NodeID, name string, in *wrapperspb.BytesValue,
) (*wrapperspb.BytesValue, error) {
	conn, err := c.conn(to)
	if err != nil {
		return nil, err
	}
	out := new(wrapperspb.BytesValue)
	if err := conn.Invoke(ctx, "/"+service+"/"+name, in, out); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrUnreachable, conn.cause(err))
	}
	return out, nil
}

// conn returns the connection to a node. If the node's address has changed, conn closes the previous connection.
func (c *Client) conn(to ids.NodeID) (*nodeConn, error) {
	addr, ok := c.cfg.Addr(to)
	if !ok {
		return nil, fmt.Errorf("%w: no address is known for node %d", ErrUnreachable, to)
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	old := c.conns[to]
	if old != nil && old.addr == addr {
		c.mu.Unlock()
		return old, nil
	}
	conn, err := c.newConn(to, addr)
	if err == nil {
		c.conns[to] = conn
	}
	c.mu.Unlock()
	if err == nil && old != nil {
		_ = old.Close()
	}
	return conn, err
}

// nodeConn is the connection to one node. gRPC dials it on first use, and again whenever it breaks.
type nodeConn struct {
	*grpc.ClientConn
	addr    string
	dialErr atomic.Pointer[error] // the result of the last dial, of which gRPC keeps only the text
}

// newConn does no I/O.
func (c *Client) newConn(to ids.NodeID, addr string) (conn *nodeConn, err error) {
	conn = &nodeConn{addr: addr}
	retry := backoff.DefaultConfig
	retry.BaseDelay, retry.MaxDelay = 50*time.Millisecond, time.Second
	conn.ClientConn, err = grpc.NewClient("passthrough:///"+addr,
		grpc.WithTransportCredentials(insecure.NewCredentials()), // the Dial function adds TLS if it is configured
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			nc, err := c.cfg.Dial(dialtarget.With(ctx, to), addr)
			conn.dialErr.Store(&err)
			return nc, err
		}),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(responseBytesMax)),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: connectTimeout}))
	if err != nil {
		return nil, fmt.Errorf("%w: node %d at %s: %w", ErrUnreachable, to, addr, err)
	}
	return conn, nil
}

// cause returns the error of the last dial if a call has failed for lack of a connection, and otherwise callErr.
func (c *nodeConn) cause(callErr error) error {
	if err := c.dialErr.Load(); err != nil && *err != nil && status.Code(callErr) == codes.Unavailable {
		return fmt.Errorf("dial %s: %w", c.addr, *err)
	}
	return callErr
}
