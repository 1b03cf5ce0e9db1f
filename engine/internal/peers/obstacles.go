package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/health"
	"dyno/internal/mutant"
)

const (
	// attemptMemory is how long a failed attempt to connect counts, unless another attempt follows.
	attemptMemory = 30 * time.Second
	// obstaclesMax limits the nodes that Obstacles describes.
	obstaclesMax = 4
)

// failedAttempts holds the nodes to which the last attempt to connect has failed, for any of the protocols.
type failedAttempts struct {
	mu    sync.Mutex
	nodes map[ids.NodeID]failedAttempt
}

type failedAttempt struct {
	text string
	at   time.Time
}

func (f *failedAttempts) record(to ids.NodeID, addr string, err error) {
	if to == anyNode || errors.Is(err, context.Canceled) {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if err == nil {
		delete(f.nodes, to)
		return
	}
	text := err.Error()
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Addr != nil { // each attempt has another local port
		text = strings.Replace(text, op.Error(), op.Err.Error(), 1)
	}
	if f.nodes == nil {
		f.nodes = map[ids.NodeID]failedAttempt{}
	}
	f.nodes[to] = failedAttempt{fmt.Sprintf("cannot connect to node %d at %s: %s", to, addr, text), time.Now()}
}

func (f *failedAttempts) current() map[ids.NodeID]string {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.nodes, func(_ ids.NodeID, a failedAttempt) bool { return time.Since(a.at) > attemptMemory })
	texts := map[ids.NodeID]string{}
	for node, a := range f.nodes {
		texts[node] = a.text
	}
	return texts
}

// Obstacles says why this node cannot talk to other nodes, or returns "" if it knows no reason. It does not block, and
// may be called before Start.
func (p *Peers) Obstacles() string {
	if mutant.SilentWait.On() {
		return ""
	}
	texts := p.failed.current()
	for _, s := range p.cfg.Health.All() {
		switch {
		case s.ExchangesRecords():
			delete(texts, s.Node)
		case s.LosesLarge:
			texts[s.Node] = fmt.Sprintf("on the link to node %d, %v", s.Node, health.ErrLargeLost)
		case s.Silent && texts[s.Node] == "":
			texts[s.Node] = fmt.Sprintf("no heartbeats come from node %d: check that it can connect to %s",
				s.Node, p.cfg.Self.Peer)
		}
	}
	var list []string
	for _, node := range slices.Sorted(maps.Keys(texts)) {
		list = append(list, texts[node])
	}
	if more := len(list) - obstaclesMax; more > 0 {
		list = append(list[:obstaclesMax], fmt.Sprintf("and %d more nodes", more))
	}
	return strings.Join(list, "; ")
}
