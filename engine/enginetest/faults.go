package enginetest

import (
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
)

// healthyLink is the behaviour of a link without faults.
var healthyLink = transport.Link{DelayMin: 500 * time.Microsecond, DelayMax: 1500 * time.Microsecond}

// linkFaults lists the kinds of network fault.
var linkFaults = map[string]transport.Link{
	"loss":      {DelayMin: 500 * time.Microsecond, DelayMax: 2 * time.Millisecond, Loss: 0.15},
	"delay":     {DelayMin: 5 * time.Millisecond, DelayMax: 60 * time.Millisecond},
	"duplicate": {DelayMin: 500 * time.Microsecond, DelayMax: 4 * time.Millisecond, Duplicate: 0.25},
	"reorder":   {DelayMin: 500 * time.Microsecond, DelayMax: 12 * time.Millisecond, Reorder: 0.3},
	"storm": {DelayMin: 500 * time.Microsecond, DelayMax: 20 * time.Millisecond, Loss: 0.05, Duplicate: 0.1,
		Reorder: 0.2},
}

// faultKinds lists the kinds of fault, each with a weight for the random choice. A kind's inject function returns false
// if the fault should not be counted, usually because the fault is not possible right now.
var faultKinds = []struct {
	name   string
	weight int
	inject func(s *Sim) bool
}{
	{"crash", 6, (*Sim).crash},
	{"power cut", 4, (*Sim).powerCut},
	{"power cut in a write", 6, (*Sim).tear},
	{"power cut of all", 3, (*Sim).powerCutAll},
	{"clean restart", 2, (*Sim).cleanRestart},
	{"way cut", 6, (*Sim).cutOne},
	{"node cut off", 6, (*Sim).cutOff},
	{"loss", 3, func(s *Sim) bool { return s.degradeLinks("loss") }},
	{"delay", 3, func(s *Sim) bool { return s.degradeLinks("delay") }},
	{"duplicate", 3, func(s *Sim) bool { return s.degradeLinks("duplicate") }},
	{"reorder", 3, func(s *Sim) bool { return s.degradeLinks("reorder") }},
	{"storm", 3, func(s *Sim) bool { return s.degradeLinks("storm") }},
	{"slow disk", 6, (*Sim).slowDisk},
	{"full disk", 3, (*Sim).fullDisk},
	{"transfer", 6, (*Sim).transfer},
	{"election", 3, (*Sim).election},
	{"clock jump", 4, (*Sim).clockJump},
	{"false alarm", 4, (*Sim).falseAlarm},
	{wiped, 6, (*Sim).wipe},
	{lull, 4, (*Sim).pauseClients},
}

// lull is the name of a pseudo-fault in faultKinds. It pauses the clients for a while, so that idle Raft groups can
// stop their heartbeats.
const lull = "lull"

// FaultKinds returns the names of all kinds of fault.
func FaultKinds() (names []string) {
	for _, m := range faultKinds {
		if m.name != lull {
			names = append(names, m.name)
		}
	}
	return names
}

// fault injects one random fault.
func (s *Sim) fault() {
	total := 0
	for _, m := range faultKinds {
		total += m.weight
	}
	r := s.rng.IntN(total)
	for _, m := range faultKinds {
		r -= m.weight
		if r >= 0 {
			continue
		}
		s.c.note("fault: %s", m.name)
		if m.inject(s) {
			s.res.Faults[m.name]++
		}
		return
	}
}

// victim picks the node that a fault hits. It picks a partition's leader half of the time, and otherwise any node.
func (s *Sim) victim() *Node {
	if s.rng.IntN(2) == 0 {
		if n := s.c.Leader(s.rng.IntN(s.cfg.Partitions)); n != nil {
			return n
		}
	}
	return s.c.nodes[s.rng.IntN(s.cfg.Nodes)]
}

// faultDuration picks the duration of a fault in simulation steps. It chooses among three lengths: very brief, too
// short for an election, and long enough for an election.
func (s *Sim) faultDuration() int {
	switch s.rng.IntN(6) {
	case 0:
		return 1 + s.rng.IntN(10)
	case 1, 2:
		return 1 + s.rng.IntN(100)
	case 3:
		if s.cfg.Files { // make the fault long enough for the other nodes to delete entries that this node missed
			return 1000 + s.rng.IntN(3000)
		}
	}
	return 100 + s.rng.IntN(900)
}

func (s *Sim) startLater(n *Node) {
	s.after(s.faultDuration(), func() {
		if !n.up {
			n.Start()
		}
	})
}

func (s *Sim) crash() bool {
	n := s.victim()
	if !n.up {
		return false
	}
	n.Crash()
	for _, o := range s.c.nodes { // each node may or may not notice the closed connections
		if s.rng.IntN(2) == 0 {
			o.Suspect(n.id)
		}
	}
	s.startLater(n)
	return true
}

func (s *Sim) powerCut() bool {
	n := s.victim()
	if !n.up {
		return false
	}
	n.PowerCut(s.rng.Uint64())
	s.startLater(n)
	return true
}

func (s *Sim) tear() bool {
	n := s.victim()
	if !n.up || n.Waiting() == 0 {
		return false
	}
	n.Tear(s.rng.Uint64())
	s.startLater(n)
	return true
}

func (s *Sim) powerCutAll() bool {
	for _, n := range s.c.nodes {
		if !n.up {
			continue
		}
		if seed := s.rng.Uint64(); s.rng.IntN(2) == 0 || !n.Tear(seed) {
			n.PowerCut(seed)
		}
		s.startLater(n)
	}
	return true
}

func (s *Sim) cleanRestart() bool {
	n := s.victim()
	if !n.up {
		return false
	}
	if err := n.Stop(); err != nil {
		s.c.Violation("node %d failed to stop: %v", n.id, err)
	}
	s.startLater(n)
	return true
}

func (s *Sim) cutOne() bool {
	a, b := s.victim().id, ids.NodeID(1+s.rng.IntN(s.cfg.Nodes))
	if a == b {
		return false
	}
	if s.rng.IntN(2) == 0 {
		a, b = b, a
	}
	s.c.Cut(a, b)
	s.after(s.faultDuration(), func() { s.c.Join(a, b) })
	return true
}

func (s *Sim) cutOff() bool {
	if s.cfg.Nodes == 1 {
		return false
	}
	a := s.victim().id
	for _, n := range s.c.nodes {
		if n.id != a {
			s.c.Cut(a, n.id)
			s.c.Cut(n.id, a)
		}
	}
	s.after(s.faultDuration(), func() {
		for _, n := range s.c.nodes {
			s.c.Join(a, n.id)
			s.c.Join(n.id, a)
		}
	})
	return true
}

func (s *Sim) degradeLinks(kind string) bool {
	if s.cfg.Nodes == 1 {
		return false
	}
	s.c.SetLinks(linkFaults[kind])
	s.after(s.faultDuration(), func() { s.c.SetLinks(healthyLink) })
	return true
}

func (s *Sim) slowDisk() bool {
	n := s.victim()
	if !n.up {
		return false
	}
	incarnation := n.incarnation
	n.Hold()
	s.after(s.faultDuration(), func() {
		if n.up && n.incarnation == incarnation {
			n.slow = false
		}
	})
	return true
}

// fullDisk simulates a full disk by preventing a node from creating WAL segments. Once its existing segments are full,
// the node rejects new batches and entries from peers, but can still store its Raft votes.
func (s *Sim) fullDisk() bool {
	n := s.victim()
	if !n.up {
		return false
	}
	n.FillDisk()
	s.after(s.faultDuration(), n.FreeDisk)
	return true
}

func (s *Sim) transfer() bool {
	p := s.rng.IntN(s.cfg.Partitions)
	from, to := s.c.Leader(p), s.anyReplica(p)
	if from == nil || from == to {
		return false
	}
	if from.Transfer(p, to.id) != nil {
		return false
	}
	s.isolate(from, false)
	return true
}

// isolate drops the messages to a node that may hold a leader lease, so that the node does not learn of a new leader.
// If the mute flag is set, isolate also drops the node's outgoing messages. The node keeps running, and the reads that
// it serves locally must still be correct.
func (s *Sim) isolate(n *Node, mute bool) {
	if !s.cfg.Leases || s.rng.IntN(4) == 0 {
		return
	}
	each := func(f func(from, to ids.NodeID)) {
		for _, o := range s.c.nodes {
			if o == n {
				continue
			}
			f(o.id, n.id)
			if mute {
				f(n.id, o.id)
			}
		}
	}
	each(s.c.Cut)
	s.after(100+s.faultDuration(), func() { each(s.c.Join) })
}

// election makes one or two replicas campaign at the same time.
func (s *Sim) election() bool {
	p, started := s.rng.IntN(s.cfg.Partitions), false
	for range 1 + s.rng.IntN(2) {
		if s.anyReplica(p).Campaign(p) {
			started = true
		}
	}
	return started
}

// clockJump makes one node's clock run ahead by giving it many ticks in a row.
func (s *Sim) clockJump() bool {
	n := s.victim()
	if !n.up {
		return false
	}
	for range 5 + s.rng.IntN(30) {
		n.Tick()
	}
	return true
}

// falseAlarm tells some or all nodes that another node is down, even if that node is running.
func (s *Sim) falseAlarm() bool {
	about := s.victim()
	all := s.rng.IntN(2) == 0
	told := false
	for _, n := range s.c.nodes {
		if !n.up || n == about {
			continue
		}
		if all || s.rng.IntN(2) == 0 {
			n.Suspect(about.id)
			told = true
		}
	}
	if told {
		s.isolate(about, true)
	}
	return told
}

func (s *Sim) pauseClients() bool {
	s.idle = s.step + 2*s.faultDuration()
	return false
}
