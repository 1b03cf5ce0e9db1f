package vfs

import (
	"maps"
	"math/rand/v2"
	"path"
	"slices"
)

// Crash returns a copy of the disk as a power cut at this moment could leave it. All synced data survives, and the seed
// chooses which unsynced changes survive. Each 512-byte sector of a file may have its synced content or any version
// written since the last sync. Any subset of the name changes may survive, and each file may have its old or its new
// size. The copy has no locks and no unsynced data. It is independent of m, which stays usable (see Freeze and
// PowerCut). Crash may be called at any time.
func (m *Mem) Crash(seed uint64) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.crash(seed)
}

// CrashAny is like Crash, with a seed drawn from the disk's own random source.
func (m *Mem) CrashAny() *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.crash(m.rng.Uint64())
}

// PowerCut is like Crash, but in the same atomic step it makes all later modifications of m fail (see Freeze).
func (m *Mem) PowerCut(seed uint64) *Mem {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.frozen = true
	return m.crash(seed)
}

// chance picks the probability that an unsynced change survives. It favours the values 0, 1 and 0.5, which find the
// most bugs.
func chance(rng *rand.Rand) float64 {
	switch rng.IntN(4) {
	case 0:
		return 0
	case 1:
		return 1
	case 2:
		return 0.5
	default:
		return rng.Float64()
	}
}

func (m *Mem) crash(seed uint64) *Mem {
	rng := rand.New(rand.NewPCG(seed, 0xc4a5))
	c := NewMem(rng.Uint64())
	c.room = m.room
	names := make(map[string]*memInode, len(m.synced))
	maps.Copy(names, m.synced)
	p := chance(rng)
	for _, op := range m.ops {
		if rng.Float64() < p {
			op.apply(names)
		}
	}
	for _, name := range sortedNames(names) {
		if reachable(names, name) {
			c.put(name, names[name].crash(rng))
		}
	}
	return c
}

// put adds a durable directory entry to the post-crash disk. If a half-completed rename left a file with two names,
// each name gets its own copy. Unlike hard links, the copies do not see each other's later writes.
func (m *Mem) put(name string, n *memInode) {
	n.links = 1
	m.now[name], m.synced[name] = n, n
	m.used += n.space()
}

// reachable reports whether all ancestor directories of name exist.
func reachable(names map[string]*memInode, name string) bool {
	for d := path.Dir(name); ; d = path.Dir(d) {
		n, ok := names[d]
		if !ok || !n.dir {
			return false
		}
		if d == path.Dir(d) {
			return true
		}
	}
}

// crash returns a copy of n as it is after a power cut.
func (n *memInode) crash(rng *rand.Rand) *memInode {
	c := &memInode{dir: n.dir, size: n.syncedSize}
	if n.dir {
		return c
	}
	p := chance(rng)
	if n.size != n.syncedSize && rng.Float64() < p {
		c.size = n.size
	}
	count := int((c.size + pageBytes - 1) / pageBytes)
	c.pages = make([]*memPage, count)
	copy(c.pages, n.syncedPages)
	for _, i := range slices.Sorted(maps.Keys(n.dirty)) { // in a fixed order, like sortedNames
		pg := n.tear(i, p, rng) // draws random numbers even for a page beyond the new size
		if i < count {
			c.pages[i] = pg
		}
	}
	if tail := int(c.size % pageBytes); tail != 0 && c.pages[count-1] != nil {
		last := *c.pages[count-1]
		clear(last[tail:])
		c.pages[count-1] = &last
	}
	c.holes = maps.Clone(n.holes)
	maps.DeleteFunc(c.holes, func(i int, _ bool) bool { // a crash may undo an unsynced hole punch
		return int64(i+1)*pageBytes > c.size || c.pages[i] != nil && *c.pages[i] != memPage{}
	})
	// The original and the copy now share every page, so neither file may modify a page in place.
	clear(n.owned)
	c.syncedSize, c.syncedPages = c.size, append([]*memPage(nil), c.pages...)
	return c
}

// tear simulates a torn write of the unsynced page i. It chooses a version of the page separately for each sector.
func (n *memInode) tear(i int, p float64, rng *rand.Rand) *memPage {
	old := page(n.syncedPages, i)
	cur := page(n.pages, i)
	older := n.dirty[i]
	out := new(memPage)
	for s := 0; s < pageBytes; s += sectorBytes {
		from := old
		if rng.Float64() < p {
			from = cur
			if k := rng.IntN(len(older) + 2); k < len(older) {
				from = older[k]
			}
		}
		if from != nil {
			copy(out[s:s+sectorBytes], from[s:])
		}
	}
	return out
}

// sortedNames gives a fixed iteration order, so that a seed always produces the same disk.
func sortedNames(names map[string]*memInode) []string {
	return slices.Sorted(maps.Keys(names))
}
