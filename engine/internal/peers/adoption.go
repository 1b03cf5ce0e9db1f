package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"dyno/engine/internal/datadir"
)

// A node with an empty data directory does not know the identity of its cluster. Before it talks to a node that has an
// identity, it greets all nodes in its configuration. It adopts the identity if one of these nodes has it and none has
// another. From then on it refuses other clusters, so it never has connections to two clusters.

const (
	// surveyTimeout bounds the wait for a configured node that confirms an identity.
	surveyTimeout = 5 * time.Second
	// objectionTimeout is how long the other configured nodes may take to contradict the first identity.
	objectionTimeout = 500 * time.Millisecond
	// silenceTimeout is how long a node that rejoins waits for a configured node, before it trusts a peer that has
	// dialled it. A short failure of DNS or of the network must not let another cluster claim the node.
	silenceTimeout = time.Minute
)

// ErrUnconfirmed means that a node with an empty data directory cannot tell whether a peer belongs to its cluster.
var ErrUnconfirmed = errors.New("cannot tell whether the peer belongs to this node's cluster")

// Identity returns as much of the cluster's identity as this node knows.
func (p *Peers) Identity() datadir.Identity { return p.gate.identity() }

// Adopt sets the identity that applies while neither the metadata nor meta.json has one. The first identity stays.
func (p *Peers) Adopt(id datadir.Identity) { p.gate.adopt(id) }

func (g *gate) adopt(id datadir.Identity) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.adopted = g.adopted.Merge(id)
}

// confirmAndAdopt adopts the identity of a peer, or fails with ErrUnconfirmed. In two cases it is enough that no
// configured node has another identity:
//
//   - The node rejoins, the peer has dialled it, and the configured nodes have been silent for silenceTimeout. The
//     configuration may list only nodes that were replaced.
//   - A configured node runs an older dyno, which cannot confirm anything, and the peer's cluster allows such nodes.
func (g *gate) confirmAndAdopt(ctx context.Context, peer greeting, accepted bool) error {
	answers, older := g.survey(ctx)
	silent := g.recordSilence(answers, older) >= silenceTimeout
	rejoinsUnanswered := accepted && g.cfg.Dir.Meta().Rejoin && silent
	olderAllowed := older && peer.Identity.Unique == ""
	confirmed := rejoinsUnanswered || olderAllowed
	for _, a := range answers {
		if a.Identity.Conflicts(peer.Identity) {
			return fmt.Errorf("%w: node %d belongs to the cluster %v, but node %d belongs to the cluster %v; an "+
				"address in --peers is wrong or outdated", ErrUnconfirmed, peer.Node, peer.Identity, a.Node, a.Identity)
		}
		confirmed = confirmed || a.Identity.Known()
	}
	if !confirmed {
		return fmt.Errorf("%w: node %d belongs to the cluster %v, which no node in --peers has confirmed",
			ErrUnconfirmed, peer.Node, peer.Identity)
	}
	g.adopt(peer.Identity)
	return nil
}

// recordSilence takes the result of a survey, and returns how long the configured nodes have been silent. They are
// silent while none of them presents an identity or runs an older dyno. A node without an identity counts as silent,
// or two nodes that rejoin together would wait for each other.
func (g *gate) recordSilence(answers []greeting, older bool) time.Duration {
	g.mu.Lock()
	defer g.mu.Unlock()
	if older || slices.ContainsFunc(answers, func(a greeting) bool { return a.Identity.Known() }) {
		g.silentSince = time.Time{}
		return 0
	}
	if g.silentSince.IsZero() {
		g.silentSince = time.Now()
	}
	return time.Since(g.silentSince)
}

// survey returns the greetings of the configured nodes that answer with the expected node id and cluster id. It also
// reports whether one of the nodes seems to run an older dyno.
func (g *gate) survey(ctx context.Context) (answers []greeting, older bool) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	objections := time.AfterFunc(surveyTimeout, cancel)
	defer objections.Stop()
	var first sync.Once
	var mu sync.Mutex // guards the results
	var calls sync.WaitGroup
	for _, peer := range g.cfg.Peers {
		if peer.Node == g.cfg.Dir.Node {
			continue
		}
		calls.Go(func() {
			c, answer, err := g.greet(ctx, peer.Node, peer.Raft)
			if err == nil {
				_ = c.Close()
			}
			mu.Lock()
			defer mu.Unlock()
			older = older || errors.Is(err, errNoGreeting)
			if err != nil || answer.Node != peer.Node || answer.Cluster != g.cfg.Dir.ClusterName() {
				return
			}
			answers = append(answers, answer)
			if answer.Identity.Known() {
				first.Do(func() { objections.Reset(objectionTimeout) })
			}
		})
	}
	calls.Wait()
	return answers, older
}
