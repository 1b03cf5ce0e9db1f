package simulation

import (
	"fmt"
	"sync"
)

// facts is what clients were told. It never changes: whatever fails next, the cluster must be
// found to agree with it.
type facts struct {
	t *trace

	mu        sync.Mutex // guards what follows
	acked     map[place]string
	commits   map[groupPart]int64
	newest    map[groupPart]int32 // generation that committed
	rewinds   int                 // commits that went back, and might
	owners    map[generation]string
	processed map[groupPart]map[int64]string
	counts    Counts
}

// Counts is how much happened in a run.
type Counts struct {
	Acked, Read, Processed, Commits, Refused, Joins, Topics, Moves, Plans, Upgrades, Added, Removed, Backups, Restores int
	Faults                                                                                                             map[string]int
}

type part struct {
	topic     string
	partition int32
}

type place struct {
	part
	offset int64
}

type groupPart struct {
	group string
	part
}

type generation struct {
	groupPart
	number int32
}

func newFacts(t *trace) *facts {
	return &facts{
		t: t, acked: map[place]string{}, commits: map[groupPart]int64{}, owners: map[generation]string{}, newest: map[groupPart]int32{},
		processed: map[groupPart]map[int64]string{}, counts: Counts{Faults: map[string]int{}},
	}
}

func (f *facts) count(n *int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	*n++
}

func (f *facts) fault(name string) {
	f.t.note("fault: %s", name)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Faults[name]++
}

// ack is an acknowledgement of acks=all.
func (f *facts) ack(p place, value string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Acked++
	if was, ok := f.acked[p]; ok {
		f.t.violation("%v was acknowledged for %q and for %q", p, was, value)
	}
	f.acked[p] = value
}

// compare wants a partition to hold what was acknowledged below an offset.
func (f *facts) compare(p part, there map[int64]string, below int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for at, value := range f.acked {
		if at.part == p && at.offset < below && there[at.offset] != value {
			f.t.violation("%v was acknowledged for %.20q and holds %.20q", at, value, there[at.offset])
		}
	}
}

// process is a record that a member of a group got and dealt with.
func (f *facts) process(g string, p place, value string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Processed++
	gp := groupPart{g, p.part}
	if f.processed[gp] == nil {
		f.processed[gp] = map[int64]string{}
	}
	if was, ok := f.processed[gp][p.offset]; ok && was != value {
		f.t.violation("group %s read %.20q at %v, and before %.20q", g, value, p, was)
	}
	f.processed[gp][p.offset] = value
}

// commit is an offset that the coordinator accepted from a member in a generation. A client without which
// the group has gone on (host.missed) may go back, in a generation that nobody has committed in yet:
// franz-go joins again and goes on where it was, instead of where the group is.
func (f *facts) commit(gp groupPart, offset int64, number int32, member string, missed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Commits++
	g := generation{gp, number}
	was := f.commits[gp]
	if _, known := f.owners[g]; offset >= was {
	} else if missed && !known && number > f.newest[gp] {
		f.rewinds++
	} else {
		f.t.violation("%v: offset %d was accepted from %s in generation %d after %d", gp, offset, member, number, was)
		offset = was
	}
	f.commits[gp], f.newest[gp] = offset, max(f.newest[gp], number)
	if was, ok := f.owners[g]; ok && was != member {
		f.t.violation("%v has two owners in generation %d: %s and %s", gp, number, was, member)
	}
	f.owners[g] = member
}

// committed is what a group's offsets must have reached, unless there are more rewinds by now.
func (f *facts) committed(group string) (_ map[part]int64, rewinds int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := map[part]int64{}
	for gp, o := range f.commits {
		if gp.group == group {
			out[gp.part] = o
		}
	}
	return out, f.rewinds
}

// missed gives an acknowledged record that a group never processed.
func (f *facts) missed(group string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, v := range f.acked {
		if got := f.processed[groupPart{group, p.part}][p.offset]; got != v {
			return fmt.Errorf("group %s got %.20q at %v, where %.20q was acknowledged", group, got, p, v)
		}
	}
	return nil
}
