package health

import (
	"log/slog"
	"slices"
	"sort"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/engine/transport"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const (
	tick      = 20 * time.Millisecond
	heartbeat = 10 * tick
)

// mesh is a cluster of views on a network without goroutines. It must be used in a synctest bubble.
type mesh struct {
	nodes   []*node // the node with id i is at index i-1
	cut     map[[2]ids.NodeID]bool
	latency func(from, to ids.NodeID) time.Duration

	mu       sync.Mutex // guards inFlight, because a pacer sends from its timer
	inFlight []packet   // in the order of their due times
}

type packet struct {
	due      time.Time
	from, to ids.NodeID
	batch    []transport.Envelope
}

// node is both the transport below a router and the handler above it.
type node struct {
	mesh    *mesh
	id      ids.NodeID
	view    *View
	image   *metadata.Image
	local   Local
	sender  transport.Transport
	handler transport.Handler
	got     []ids.NodeID              // the senders of the messages of group 1
	each    func(*transport.Envelope) // if set, is called for the messages of higher groups

	loses func(to ids.NodeID, lane transport.Lane, first *transport.Envelope) bool // may be nil

	syncTime               time.Duration
	diskBytes, sentPerBeat int64
	fetchedPerBeat         int64
}

func newMesh(nodes int) *mesh {
	m := &mesh{cut: map[[2]ids.NodeID]bool{}}
	m.delayLinks()
	for i := range nodes {
		n := &node{mesh: m, id: ids.NodeID(i + 1), image: metadata.New(metadata.Config{}).Image(),
			local: Local{Controller: 1}, syncTime: 300 * time.Microsecond, diskBytes: 1 << 20}
		m.nodes = append(m.nodes, n)
		n.restart()
	}
	return m
}

// inMesh calls f with a mesh whose nodes have found each other.
func inMesh(t *testing.T, nodes int, f func(*testing.T, *mesh)) {
	synctest.Test(t, func(t *testing.T) {
		m := newMesh(nodes)
		m.run(2 * time.Second)
		f(t, m)
	})
}

func (n *node) restart() {
	n.view = New(Config{Node: n.id, Tick: tick, Image: func() *metadata.Image { return n.image }, Changed: func() {},
		Log: slog.New(slog.DiscardHandler)})
	n.view.SetLocal(func() Local { return n.local })
	n.sender = n.view.Route(n)
	n.sender.Start(n)
}

// downgrade makes the node behave as an older dyno does.
func (n *node) downgrade() { n.sender, n.handler = n, n }

func (n *node) Start(h transport.Handler) { n.handler = h }
func (n *node) Close() error              { return nil }

func (n *node) Send(to ids.NodeID, lane transport.Lane, batch []transport.Envelope) {
	if n.loses != nil && n.loses(to, lane, &batch[0]) {
		return
	}
	if m := n.mesh; !m.cut[[2]ids.NodeID{n.id, to}] {
		m.mu.Lock()
		defer m.mu.Unlock()
		p := packet{time.Now().Add(m.latency(n.id, to)), n.id, to, slices.Clone(batch)}
		at := sort.Search(len(m.inFlight), func(i int) bool { return m.inFlight[i].due.After(p.due) })
		m.inFlight = slices.Insert(m.inFlight, at, p)
	}
}

func (n *node) Unreachable(ids.NodeID, ids.GroupID, ids.ReplicaID) {}

func (n *node) Receive(from ids.NodeID, batch []transport.Envelope) {
	for _, e := range batch {
		if e.Message.Vote != 0 {
			panic("a relayed message has reached Raft with its address")
		}
		if e.Group == 1 {
			n.got = append(n.got, from)
		} else if e.Group > 1 && n.each != nil {
			n.each(&e)
		}
	}
}

// run lets the nodes exchange heartbeats and write to their disks.
func (m *mesh) run(d time.Duration) {
	for range d / heartbeat {
		end := time.Now().Add(heartbeat)
		for _, n := range m.nodes {
			n.local.Clients.Sent += n.fetchedPerBeat
			d := &n.local.Disk
			d.Syncs, d.Time, d.Bytes = d.Syncs+1, d.Time+n.syncTime, d.Bytes+n.diskBytes
			for _, to := range m.nodes {
				if to != n {
					n.sender.Send(to.id, transport.Control, make([]transport.Envelope, 1))
				}
				if peer := n.view.find(to.id); peer != nil {
					peer.sent.Add(n.sentPerBeat)
				}
			}
		}
		for time.Now().Before(end) {
			if p, wait := m.next(end); wait > 0 {
				time.Sleep(wait)
				synctest.Wait()
			} else {
				m.nodes[p.to-1].handler.Receive(p.from, p.batch)
			}
		}
	}
}

// next removes and returns a packet that is due. Otherwise it returns how long no packet can become due.
func (m *mesh) next(end time.Time) (p packet, wait time.Duration) {
	wait = time.Until(end)
	for _, n := range m.nodes {
		if n.view.Paced.Load() > 0 {
			wait = min(wait, time.Millisecond/2)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if len(m.inFlight) == 0 {
		return p, wait
	}
	if p = m.inFlight[0]; p.due.After(time.Now()) {
		return p, min(wait, time.Until(p.due))
	}
	m.inFlight = m.inFlight[1:]
	return p, 0
}

// delivers reports whether a message of a Raft group arrives exactly once, and with its sender.
func (m *mesh) delivers(from, to ids.NodeID) bool {
	m.nodes[to-1].got = nil
	m.nodes[from-1].sender.Send(to, transport.Control, []transport.Envelope{{Group: 1}})
	m.run(heartbeat)
	return slices.Equal(m.nodes[to-1].got, []ids.NodeID{from})
}

// state returns what one node knows of another.
func (m *mesh) state(viewer, of ids.NodeID) State { return m.nodes[viewer-1].view.Of(of) }
