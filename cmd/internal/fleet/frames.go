package fleet

import (
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"
)

const (
	frameHeaderBytes = 4
	frameBytesMax    = 64 << 10
)

// channel is the connection of one run. Package loadgen closes a run's connection, but the connection to the peer must
// outlive it. The channel therefore sends its bytes in frames with a length, and its end as an empty frame.
type channel struct {
	net.Conn
	peer  *peer
	pumps sync.WaitGroup
}

// openChannel begins the next run. The caller must call release before it uses the peer again.
func (p *peer) openChannel() *channel {
	near, far := net.Pipe()
	c := &channel{Conn: near, peer: p}
	for _, pump := range []func(net.Conn) error{c.sendFrames, c.receiveFrames} {
		c.pumps.Go(func() {
			if pump(far) != nil {
				_ = p.Close() // this run and all later runs see a closed connection
			}
			_ = far.Close()
		})
	}
	return c
}

func (c *channel) sendFrames(run net.Conn) error {
	frame := make([]byte, frameHeaderBytes+frameBytesMax)
	for {
		n, ended := run.Read(frame[frameHeaderBytes:])
		if n == 0 && ended == nil {
			continue
		}
		binary.BigEndian.PutUint32(frame, uint32(n))
		if _, err := c.peer.Write(frame[:frameHeaderBytes+n]); err != nil || n == 0 {
			return err
		}
	}
}

func (c *channel) receiveFrames(run net.Conn) error {
	frame := make([]byte, frameBytesMax)
	for {
		if _, err := io.ReadFull(c.peer, frame[:frameHeaderBytes]); err != nil {
			return err
		}
		n := binary.BigEndian.Uint32(frame)
		if n == 0 {
			return nil
		} else if n > frameBytesMax {
			return io.ErrShortBuffer
		}
		if _, err := io.ReadFull(c.peer, frame[:n]); err != nil {
			return err
		}
		_, _ = run.Write(frame[:n]) // a run that has ended must not leave its bytes to the next run
	}
}

// release ends the run. If keep is set, it waits until the peer has ended the run too. Otherwise, and if the peer does
// not answer, it closes the connection to the peer.
func (c *channel) release(keep bool) {
	_ = c.Close()
	if !keep || c.peer.SetDeadline(time.Now().Add(answerTimeout)) != nil {
		_ = c.peer.Close()
	}
	c.pumps.Wait()
	_ = c.peer.SetDeadline(time.Time{}) // the next run reports a broken connection
}
