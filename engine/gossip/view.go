package gossip

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-msgpack/v2/codec"
	"github.com/hashicorp/memberlist"

	"dyno/engine/ids"
)

// memberlist's callbacks report that a member joined or went away. They do not report suspicions, and they do not say
// whether a member died or left. memberlist reveals this information only in a full state exchange (a "push/pull").
// Gossip.run therefore starts a push/pull with the local memberlist, as another node would, but over a pipe and with an
// empty state of its own. It does so whenever a member joins or goes away. It also does so whenever this node sends an
// update, because memberlist gossips every state change that it accepts. The push/pull format is stable across
// memberlist versions.

// State says whether gossip considers a member alive, suspect, dead or departed.
type State string

// States of a member.
const (
	Alive   State = "alive"
	Suspect State = "suspect" // the member does not answer probes, and has not refuted the suspicion yet
	Dead    State = "dead"
	Left    State = "left" // the member announced its departure
)

// States lists all states.
var States = []State{Alive, Suspect, Dead, Left}

// live reports whether gossip considers the member to be up.
func (s State) live() bool { return s == Alive || s == Suspect }

// Member is a node and its state according to gossip.
type Member struct {
	Info
	State State     `json:"state"`
	Since time.Time `json:"since"` // when this node first saw the current state
}

// Members returns all known nodes of the cluster, including this node, sorted by id. Nodes that died or left stay in
// the list. Members never blocks. The list is shared and must not be modified.
func (g *Gossip) Members() []Member { return *g.members.Load() }

// Lookup returns the gossip information about a node, provided that the node is alive or suspect. It never blocks.
func (g *Gossip) Lookup(node ids.NodeID) (Member, bool) {
	list := g.Members()
	at, ok := slices.BinarySearchFunc(list, node, func(m Member, n ids.NodeID) int { return cmp.Compare(m.Node, n) })
	if !ok || !list[at].State.live() {
		return Member{}, false
	}
	return list[at], true
}

// Runs reports whether a node is alive or suspect with the given data directory, even if Lookup returns a later
// incarnation of the node. It never blocks.
func (g *Gossip) Runs(node ids.NodeID, directory string) bool {
	all := g.running.Load()
	return all != nil &&
		slices.ContainsFunc(*all, func(i Info) bool { return i.Node == node && i.Directory == directory })
}

func liveIncarnations(nodes []pushNode) (live []Info) {
	for i := range nodes {
		if info, err := decode(nodes[i].Name, nodes[i].Meta); err == nil && states[nodes[i].State].live() {
			live = append(live, info)
		}
	}
	return live
}

// refresh updates the given member table from memberlist's state, publishes the member list and reports the changes.
// Only the goroutine of Gossip.run may use that table.
func (g *Gossip) refresh(table map[ids.NodeID]Member) {
	g.mu.Lock()
	g.refreshes++
	g.mu.Unlock()
	nodes, err := g.wire.pullLocalState()
	if err != nil {
		select {
		case <-g.stop:
		default:
			g.logs.warn("failed to read member states", err)
		}
		return
	}
	changed := mergeMembers(table, nodes, time.Now())
	trim(table, g.cfg.MembersMax)
	list := slices.SortedFunc(maps.Values(table), func(a, b Member) int { return cmp.Compare(a.Node, b.Node) })
	g.running.Store(new(liveIncarnations(nodes)))
	g.members.Store(&list)
	g.pruneAdmitted(nodes)
	for _, m := range changed {
		if m.Node != g.cfg.Self.Node {
			g.cfg.Changed(m)
		}
	}
}

// pruneAdmitted removes the members that memberlist has forgotten from g.admitted. It keeps members that were admitted
// during the current refresh, because the given node list might not include them yet.
func (g *Gossip) pruneAdmitted(nodes []pushNode) {
	here := make(map[string]bool, len(nodes))
	for i := range nodes {
		here[nodes[i].Name] = true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	maps.DeleteFunc(g.admitted, func(name string, look uint64) bool { return !here[name] && look < g.refreshes })
}

// mergeMembers merges memberlist's nodes into the member table, and returns the members whose incarnation (process
// start) or state has changed. Among the incarnations of one node, a live one wins over a dead one. Otherwise the
// latest wins.
func mergeMembers(table map[ids.NodeID]Member, nodes []pushNode, now time.Time) (changed []Member) {
	best := map[ids.NodeID]Member{}
	for i := range nodes {
		info, err := decode(nodes[i].Name, nodes[i].Meta)
		state, ok := states[nodes[i].State]
		if err != nil || !ok {
			continue // cannot happen: delegate rejects such members
		}
		m := Member{Info: info, State: state, Since: now}
		if b, ok := best[m.Node]; !ok || m.supersedes(&b) {
			best[m.Node] = m
		}
	}
	for node, m := range best {
		was, known := table[node]
		if same := was.Incarnation == m.Incarnation && was.Peer == m.Peer && was.State == m.State; known && same {
			m.Since = was.Since
		} else {
			changed = append(changed, m)
		}
		table[node] = m
	}
	return changed
}

var states = map[memberlist.NodeStateType]State{
	memberlist.StateAlive: Alive, memberlist.StateSuspect: Suspect, memberlist.StateDead: Dead,
	memberlist.StateLeft: Left,
}

// supersedes reports whether m takes precedence over o, another incarnation (process start) of the same node.
func (m *Member) supersedes(o *Member) bool {
	if m.State.live() != o.State.live() {
		return m.State.live()
	}
	return m.Incarnation > o.Incarnation
}

// trim shrinks the member table to the given limit by deleting the members that have been dead or gone the longest.
func trim(table map[ids.NodeID]Member, limit int) {
	for len(table) > limit {
		var oldest *Member
		for _, m := range table {
			if !m.State.live() && (oldest == nil || m.Since.Before(oldest.Since)) {
				oldest = &m
			}
		}
		if oldest == nil {
			return
		}
		delete(table, oldest.Node)
	}
}

// pushNode and pushHeader mirror the fields of memberlist's push/pull messages that are needed here.
type pushNode struct {
	Name  string
	Meta  []byte
	State memberlist.NodeStateType
}

type pushHeader struct {
	Nodes, UserStateLen int
	Join                bool
}

// pushPull is memberlist's message type for a push/pull.
const pushPull = 6

// pullLocalState returns the state of all members from the local memberlist. It fails with ErrClosed, or with a
// decoding error if memberlist has changed its format.
func (w *wire) pullLocalState() ([]pushNode, error) {
	here, there := net.Pipe()
	defer here.Close()
	_ = here.SetDeadline(time.Now().Add(streamTimeout))
	if !w.track(there) || !w.handOver(there) {
		return nil, ErrClosed
	}
	var header []byte
	if err := codec.NewEncoderBytes(&header, &codec.MsgpackHandle{}).Encode(pushHeader{}); err != nil {
		return nil, err
	}
	if _, err := here.Write(append([]byte{pushPull}, header...)); err != nil {
		return nil, err
	}
	response, err := io.ReadAll(here) // memberlist closes the stream after its response
	if err != nil {
		return nil, err
	}
	return decodeNodes(response)
}

// decodeNodes decodes a push/pull response. It takes bytes, because msgpack's decoder for an io.Reader allocates the
// length that a value claims before it reads the value.
func decodeNodes(b []byte) ([]pushNode, error) {
	if len(b) == 0 || b[0] != pushPull {
		return nil, fmt.Errorf("%w: %d bytes are not a push/pull response", ErrMalformed, len(b))
	}
	dec := codec.NewDecoderBytes(b[1:], &codec.MsgpackHandle{})
	var h pushHeader
	if err := dec.Decode(&h); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	var nodes []pushNode
	for range h.Nodes {
		var n pushNode
		if err := dec.Decode(&n); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrMalformed, err)
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}
