package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"sync"
)

// facts records the responses that clients received. The cluster must stay consistent with these responses, whatever
// fails later.
type facts struct {
	t *trace

	mu        sync.Mutex // guards the fields below
	acked     map[position]string
	ackOrder  []position
	ends      map[part]int64 // the highest end offset that an acknowledgement or ListOffsets has shown
	commits   map[groupPart]int64
	newest    map[groupPart]int32 // the highest generation in which an offset was committed
	rewinds   int                 // number of commits that legitimately lowered an offset; see facts.commit
	owners    map[generation]string
	processed map[groupPart]map[int64]string
	counts    Counts
}

// Counts holds how many operations and faults of each kind occurred in a simulation run.
type Counts struct {
	Acked, Read, Processed, Commits, Refused, Joins                   int
	Topics, Moves, Plans, Upgrades, Added, Removed, Backups, Restores int
	Committed, Aborted, Copied, Views                                 int

	Faults map[string]int
}

type part struct {
	topic     string
	partition int32
}

type position struct {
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
		t: t, acked: map[position]string{}, ends: map[part]int64{}, commits: map[groupPart]int64{},
		owners: map[generation]string{}, newest: map[groupPart]int32{},
		processed: map[groupPart]map[int64]string{}, counts: Counts{Faults: map[string]int{}},
	}
}

// forget discards the acknowledged records, because a new cluster begins.
func (f *facts) forget() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.acked, f.ackOrder = map[position]string{}, nil
	clear(f.ends)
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

// anyAcked returns a random acknowledged record, if there is one. It prefers recent records, which are still in the
// WAL.
func (f *facts) anyAcked(rng *rand.Rand) (p position, value string, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if n := len(f.ackOrder); n > 0 {
		p = f.ackOrder[n-1-rng.IntN(1+rng.IntN(n))]
	}
	value, ok = f.acked[p]
	return p, value, ok
}

// ack records that the cluster has acknowledged a record that was produced with acks=all.
func (f *facts) ack(p position, value string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Acked++
	f.ackOrder = append(f.ackOrder, p)
	was, twice := f.acked[p]
	f.t.expect(durable, !twice, "position %v was acknowledged for two records, %.20q and %.20q", p, was, value)
	f.acked[p] = value
	f.ends[p.part] = max(f.ends[p.part], p.offset+1)
}

// knownEnds returns the least end offset that each partition must have from now on.
func (f *facts) knownEnds() map[part]int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return maps.Clone(f.ends)
}

// listEnd records the end offset that ListOffsets has returned. The last argument was known before the request.
func (f *facts) listEnd(p part, end, known int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.t.expect(endKept, end >= known, "partition %v ends at %d, but it has ended at %d before", p, end, known)
	f.ends[p] = max(f.ends[p], end)
}

// compare checks that a partition contains every acknowledged record whose offset is below the given limit. The map
// holds the partition's records by offset.
func (f *facts) compare(p part, there map[int64]string, below int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for at, value := range f.acked {
		if at.part == p && at.offset < below {
			f.t.expect(durable, there[at.offset] == value, "position %v was acknowledged for %.20q, but holds %.20q",
				at, value, there[at.offset])
		}
	}
}

// process records that a member of group g has consumed a record.
func (f *facts) process(g string, p position, value string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Processed++
	gp := groupPart{g, p.part}
	if f.processed[gp] == nil {
		f.processed[gp] = map[int64]string{}
	}
	if was, ok := f.processed[gp][p.offset]; ok {
		f.t.expect(durable, was == value, "group %s read %.20q at %v, but read %.20q there earlier", g, value, p, was)
	}
	f.processed[gp][p.offset] = value
}

// commit records an offset commit that the coordinator accepted from the given member in the given generation.
//
// Offsets must not decrease, with one exception. A client that was evicted from the group (host.evicted) may commit a
// lower offset as the first commit of a new generation. The reason is that franz-go rejoins and resumes from its own
// position instead of the group's committed offset.
func (f *facts) commit(gp groupPart, offset int64, number int32, member string, evicted bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.counts.Commits++
	g := generation{gp, number}
	was := f.commits[gp]
	_, known := f.owners[g]
	switch {
	case offset >= was:
	case evicted && !known && number > f.newest[gp]:
		f.rewinds++
	default:
		f.t.expect(oneOwner, false, "%v: offset %d was accepted from %s in generation %d after the higher offset %d",
			gp, offset, member, number, was)
		offset = was
	}
	f.commits[gp], f.newest[gp] = offset, max(f.newest[gp], number)
	owner := cmp.Or(f.owners[g], member)
	f.t.expect(oneOwner, owner == member, "%v has two owners in generation %d: %s and %s", gp, number, owner, member)
	f.owners[g] = member
}

// committed returns a lower bound for each committed offset of the group. It also returns how many commits have
// legitimately lowered an offset so far. The bounds are valid only until the next such commit.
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

// checkProcessed returns an error if the group has not processed every acknowledged record.
func (f *facts) checkProcessed(group string) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	for p, v := range f.acked {
		if got := f.processed[groupPart{group, p.part}][p.offset]; got != v {
			return fmt.Errorf("group %s processed %.20q at %v, but %.20q was acknowledged", group, got, p, v)
		}
	}
	return nil
}
