package kafka

import (
	"bytes"
	"net"
	"slices"
	"testing"
	"testing/synctest"

	"dyno/engine/partition"
	"dyno/engine/replica"
)

// TestRefusedIsTold checks that for every cause of a rejection, Refused is called before the producer's next batch is
// appended.
func TestRefusedIsTold(t *testing.T) {
	good := func(seq int32) []byte { return batch(2, 10, 7, 0, seq) }
	change := func(f func(b []byte)) func(*fakeNode, *fakePart) []byte {
		return func(*fakeNode, *fakePart) []byte { b := good(0); f(b); return b }
	}
	for name, first := range map[string]func(n *fakeNode, p *fakePart) []byte{
		"refused at once": func(_ *fakeNode, p *fakePart) []byte {
			p.refuse = replica.ErrOverloaded
			return good(0)
		},
		"refused by the log": func(_ *fakeNode, p *fakePart) []byte {
			p.answerErr = replica.ErrNotLeader
			return good(0)
		},
		"disk full":    func(n *fakeNode, _ *fakePart) []byte { n.full = true; return good(0) },
		"too large":    func(*fakeNode, *fakePart) []byte { return batch(2, 600_000, 7, 0, 0) },
		"bad checksum": change(func(b []byte) { b[len(b)-1]++ }),
		"control":      change(func(b []byte) { b[22] |= 0x20; recrc(b) }),
		"transaction":  change(func(b []byte) { b[22] |= 0x10; recrc(b) }),
		"in the future": func(_ *fakeNode, p *fakePart) []byte {
			p.change(func(s *partition.Settings) { s.FutureMS = 1000 })
			b := good(0)
			b[27+2], b[35+2] = 0xff, 0xff
			return recrc(b)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inTime(t, Config{}, func(t *testing.T, _ *Server, n *fakeNode, dial func() net.Conn) {
				topic := n.add("t", 1)
				p := topic.parts[0]
				c := dialled(t, dial())
				n.mu.Lock()
				p.mu.Lock()
				b := first(n, p)
				p.mu.Unlock()
				n.mu.Unlock()
				if e, _ := code1(t, c.ask(produceTo(9, topic, 0, -1, b))); e == codeNone {
					t.Fatal("the batch was not refused")
				}
				synctest.Wait()
				p.mu.Lock()
				defer p.mu.Unlock()
				if !slices.Equal(p.refused, []int32{0}) {
					t.Errorf("Refused was called for %v, want sequence 0", p.refused)
				}
			})
		})
	}
}

// TestRefusedInOneRequest rejects the first of two batches in one request, and checks that Refused is called before the
// second is appended.
func TestRefusedInOneRequest(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	p := topic.parts[0]
	var known [][]int32
	p.mu.Lock()
	p.hook = func(*partition.Append) { known = append(known, slices.Clone(p.refused)) } // mu is held
	p.mu.Unlock()
	bad := batch(2, 10, 7, 0, 3)
	bad[len(bad)-1]++
	req := produceTo(9, topic, 0, -1, bad)
	second := req.Topics[0].Partitions[0]
	second.Records = bytes.Clone(batch(2, 10, 7, 0, 5))
	req.Topics[0].Partitions = append(req.Topics[0].Partitions, second)
	dial(t, addr).ask(req)
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(known) != 1 || !slices.Equal(known[0], []int32{3}) {
		t.Errorf("at the second append, Refused had been called for %v", known)
	}
}
