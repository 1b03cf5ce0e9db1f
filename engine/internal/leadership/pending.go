package leadership

import (
	"slices"
	"sync"

	"dyno/engine/ids"
	"dyno/engine/internal/lifecycle"
)

// pendingMax limits the groups in a Pending. If more groups change, the next round visits all groups.
const pendingMax = 4096

// Pending collects the groups that need the Loop before its next periodic round. Any goroutine may use it, and no
// method blocks.
type Pending struct {
	wake lifecycle.Signal

	mu     sync.Mutex // guards the fields below
	groups []ids.GroupID
	all    bool
}

// NewPending returns a Pending without groups.
func NewPending() *Pending { return &Pending{wake: lifecycle.NewSignal()} }

// Add requests an early round that visits a group.
func (p *Pending) Add(g ids.GroupID) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all || len(p.groups) == pendingMax {
		p.groups, p.all = nil, true
	} else {
		p.groups = append(p.groups, g)
	}
	p.wake.Notify()
}

// AddAll requests an early round that visits all groups.
func (p *Pending) AddAll() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.groups, p.all = nil, true
	p.wake.Notify()
}

// take empties p. It returns the requested groups together with the given groups, each group once.
func (p *Pending) take(others []ids.GroupID) (groups []ids.GroupID, all bool) {
	p.mu.Lock()
	groups, all = p.groups, p.all
	p.groups, p.all = nil, false
	p.mu.Unlock()
	groups = append(groups, others...)
	slices.Sort(groups)
	return slices.Compact(groups), all
}
