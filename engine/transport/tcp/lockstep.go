package tcp

import (
	"fmt"

	"dyno/engine/transport"
)

// Lockstep simulates one connection (one traffic class) between two nodes without sockets, goroutines or time, for
// deterministic replays. Sent messages stay queued until the owner calls Deliver. They then pass through the real
// encoder and decoder, framed as if a writer had found all of them in its queue.
//
// Lockstep has no handshake, no queue limit and no loss. It is not safe for concurrent use.
type Lockstep struct {
	items []item
	enc   encoder
	slab  slab
	dec   decoder
}

// Delivered holds the counters of one call of Deliver. Writes and Reads count the writev(2) and read(2) calls that a
// real connection would need if it had no short writes or reads. Bytes is the amount of data transferred.
type Delivered struct{ Messages, Frames, Writes, Reads, Bytes int64 }

// NewLockstep returns a Lockstep without queued messages.
func NewLockstep() *Lockstep {
	return &Lockstep{enc: encoder{inlineMax: inlineBytesMax, frameMax: frameBytesMaxMax},
		slab: newSlab(frameBytesMaxMax)}
}

// Send queues a batch. The rules of transport.Transport.Send apply.
func (l *Lockstep) Send(batch []transport.Envelope) {
	for i := range batch {
		l.items = append(l.items, item{batch[i], transport.Size(&batch[i].Message)})
	}
}

// Waiting returns the number of queued messages.
func (l *Lockstep) Waiting() int { return len(l.items) }

// Deliver encodes and decodes all queued messages, and passes each frame's messages to the take callback. The rules of
// transport.Handler.Receive apply to the callback, and it must not call Send on this Lockstep. Deliver fails if a frame
// cannot be decoded or a message is too large for a frame.
func (l *Lockstep) Deliver(take func(batch []transport.Envelope)) (d Delivered, err error) {
	for i := 0; i < len(l.items); {
		i = l.enc.pack(l.items, i)
		if len(l.enc.refused) > 0 {
			return d, fmt.Errorf("lockstep: message %d: %w", l.enc.refused[0], ErrFrameTooLarge)
		}
		d.Frames += int64(len(l.enc.frames))
		d.Writes++
		for _, piece := range l.enc.seal() {
			if err := l.carry(piece, take, &d); err != nil {
				return d, err
			}
		}
		l.enc.reset()
	}
	clear(l.items)
	l.items = l.items[:0]
	return d, nil
}

// carry copies one slice of encoded bytes into the read buffer, in as many simulated reads as the buffer requires. It
// delivers each frame that becomes complete.
func (l *Lockstep) carry(piece []byte, take func([]transport.Envelope), d *Delivered) error {
	d.Bytes += int64(len(piece))
	for len(piece) > 0 {
		n := copy(l.slab.space(), piece)
		l.slab.filled(n)
		piece = piece[n:]
		d.Reads++
		for {
			f, err := l.slab.frame()
			if err != nil {
				return err
			}
			if f == nil {
				break
			}
			if err := l.dec.decode(f); err != nil {
				return fmt.Errorf("frame of %d bytes: %w", len(f), err)
			}
			if l.dec.aliasesFrame {
				l.slab.keep()
			}
			d.Messages += int64(len(l.dec.batch))
			take(l.dec.batch)
			l.dec.release()
		}
	}
	return nil
}
