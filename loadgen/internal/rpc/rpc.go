// Package rpc carries the calls of a load's coordinator to one agent over one connection.
//
// Requests and replies are values of any type that is registered with encoding/gob. Calls run concurrently. Cancelling
// a call's context cancels the context of its handler, and the call still returns the handler's reply. Each side closes
// the connection if no data arrives within its idle timeout, so the caller must keep making calls.
//
// The package neither authenticates nor encrypts, and it trusts its peer. A Client has one goroutine, for which Close
// waits. Serve has one goroutine per running call, and waits for all of them.
package rpc

import (
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"
)

// message is a request, a cancellation or a reply.
type message struct {
	ID     uint64
	Cancel bool
	Body   any
	Error  string
	Is     []int // the positions of the sentinel errors that the error matches
}

// remoteError is an error that a handler returned.
type remoteError struct {
	text      string
	sentinels []error
}

func (e *remoteError) Error() string   { return e.text }
func (e *remoteError) Unwrap() []error { return e.sentinels }

// link is a connection that closes itself if it is idle for too long, or if its context ends.
type link struct {
	conn    io.ReadWriteCloser
	ctx     context.Context // its cause says why the link failed
	fail    context.CancelCauseFunc
	closed  chan struct{} // closed once conn is closed
	idle    *time.Timer
	timeout time.Duration
	enc     *gob.Encoder
}

func newLink(ctx context.Context, conn io.ReadWriteCloser, timeout time.Duration) *link {
	l := &link{conn: conn, timeout: timeout, closed: make(chan struct{})}
	l.ctx, l.fail = context.WithCancelCause(ctx)
	l.idle = time.AfterFunc(timeout, func() { l.fail(fmt.Errorf("nothing was received for %v", timeout)) })
	l.enc = gob.NewEncoder(l)
	context.AfterFunc(l.ctx, func() {
		_ = conn.Close() // the cause of the failure is already known
		close(l.closed)
	})
	return l
}

func (l *link) Read(b []byte) (int, error) {
	n, err := l.conn.Read(b)
	l.idle.Reset(l.timeout)
	return n, err
}

// pieceBytes is the size in which a large message is written.
const pieceBytes = 64 << 10

// Write counts each whole piece of a large message as activity, because no reply can arrive during the transfer.
func (l *link) Write(b []byte) (n int, err error) {
	for len(b)-n > pieceBytes {
		written, err := l.conn.Write(b[n : n+pieceBytes])
		n += written
		if err != nil {
			return n, err
		}
		l.idle.Reset(l.timeout)
	}
	written, err := l.conn.Write(b[n:])
	return n + written, err
}

func (l *link) send(m *message) {
	if err := l.enc.Encode(m); err != nil {
		l.fail(err)
	}
}

// receive passes each message to the callback until the link fails. It returns the cause once the link is closed.
func (l *link) receive(handle func(*message)) error {
	for dec := gob.NewDecoder(l); l.ctx.Err() == nil; {
		var m message
		if err := dec.Decode(&m); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
			l.fail(errors.New("the connection was closed"))
		} else if err != nil {
			l.fail(err)
		} else {
			handle(&m)
		}
	}
	<-l.closed
	l.idle.Stop()
	return context.Cause(l.ctx)
}

// ErrLost is the error of a call whose connection has failed.
var ErrLost = errors.New("the connection is lost")

// errClosed is the cause with which Close ends a link.
var errClosed = errors.New("closed")

// Client makes calls.
type Client struct {
	link      *link
	sentinels []error
	done      chan struct{} // closed when the receiving goroutine has exited

	mu      sync.Mutex
	lastID  uint64                   // guarded by mu
	waiting map[uint64]chan *message // guarded by mu; one entry of capacity 1 per running call
}

// NewClient takes over conn. A handler's error still matches those of the sentinel errors that it wraps; Serve must get
// the same list. If the connection fails before Close, the client calls lost once, before any call returns ErrLost.
func NewClient(conn io.ReadWriteCloser, idle time.Duration, sentinels []error, lost func(error)) *Client {
	c := &Client{link: newLink(context.Background(), conn, idle), sentinels: sentinels, done: make(chan struct{}),
		waiting: map[uint64]chan *message{}}
	go func() {
		defer close(c.done)
		if err := c.link.receive(c.deliver); err != errClosed {
			lost(err)
		}
	}()
	return c
}

func (c *Client) deliver(m *message) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if reply := c.waiting[m.ID]; reply != nil {
		reply <- m
		delete(c.waiting, m.ID)
	}
}

// Call sends a request, and waits for its reply or for the loss of the connection.
func (c *Client) Call(ctx context.Context, request any) (any, error) {
	reply := make(chan *message, 1)
	c.mu.Lock()
	c.lastID++
	id := c.lastID
	c.waiting[id] = reply
	c.mu.Unlock()
	c.link.send(&message{ID: id, Body: request})
	for cancelled := ctx.Done(); ; {
		select {
		case <-cancelled:
			cancelled = nil
			c.link.send(&message{ID: id, Cancel: true})
		case <-c.done:
			return nil, ErrLost
		case m := <-reply:
			if m.Error == "" {
				return m.Body, nil
			}
			err := &remoteError{text: m.Error}
			for _, i := range m.Is {
				err.sentinels = append(err.sentinels, c.sentinels[i])
			}
			return m.Body, err
		}
	}
}

// Close closes the connection. Calls that are still running return ErrLost. Close is idempotent.
func (c *Client) Close() {
	c.link.fail(errClosed)
	<-c.done
}

// Serve passes each request on conn to the handler, until ctx ends or the connection fails. The idle timeout starts
// with the first request. Serve then closes conn, cancels the running handlers, waits for them, and returns the cause.
func Serve(ctx context.Context, conn io.ReadWriteCloser, idle time.Duration, sentinels []error,
	handle func(context.Context, any) (any, error)) error {
	l := newLink(ctx, conn, idle)
	l.idle.Stop()
	var handlers sync.WaitGroup
	defer handlers.Wait()
	var running sync.Map // the cancel function of each running call, by id
	return l.receive(func(m *message) {
		if m.Cancel {
			if cancel, ok := running.Load(m.ID); ok {
				cancel.(context.CancelFunc)()
			}
			return
		}
		ctx, cancel := context.WithCancel(l.ctx)
		running.Store(m.ID, cancel)
		handlers.Go(func() {
			body, err := handle(ctx, m.Body)
			running.Delete(m.ID)
			cancel()
			if l.ctx.Err() != nil { // the caller must see a lost connection, not the error of a cancelled handler
				return
			}
			reply := &message{ID: m.ID, Body: body}
			if err != nil {
				reply.Error = err.Error()
			}
			for i, sentinel := range sentinels {
				if errors.Is(err, sentinel) {
					reply.Is = append(reply.Is, i)
				}
			}
			l.send(reply)
		})
	})
}
