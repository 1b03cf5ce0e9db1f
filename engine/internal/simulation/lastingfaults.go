package simulation

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"dyno/internal/memnet"
	"dyno/internal/simdisk"
	"dyno/internal/sleep"
)

// lasting describes faults that stay while the run checks the cluster's progress. A node id of 0 means no such fault.
type lasting struct {
	Nodes              int
	Cuts               [][2]int // the links that are cut, from one node to another
	LosesLarge         [][2]int // the links that lose only large messages
	Firewalled         int      // no other node can connect to this node
	SlowLookups        bool     // all connections between nodes break once, and each name lookup takes lookupTime
	Window             int      // if not 0, a write blocks while its connection holds this many bytes
	Paused, Full       int
	SlowDisk, SlowLink []int
	// Stale holds two nodes. The connections that the first node opens to the second reach a third node.
	Stale [2]int
	// Swapped holds two nodes whose addresses the other nodes confuse for swapTime.
	Swapped [2]int
	// Intermittent makes all faults come and go every few seconds.
	Intermittent bool
}

const (
	slowFactor = 20
	swapTime   = 3 * time.Second
	// lookupTime is how long a lookup takes if the first name server is silent.
	lookupTime = 5 * time.Second
	// linkSets is the number of sets of directed links among three nodes, without the empty set.
	linkSets = 1<<6 - 1
)

// lastingOf returns the faults of a seed. A third of the seeds enumerate the link failures of three nodes, a sixth
// sample those of five nodes, and the other seeds take turns at the other faults.
func lastingOf(seed uint64, rng *rand.Rand) lasting {
	f := lasting{Nodes: 3}
	if seed%3 == 0 {
		set := seed/3%linkSets + 1
		f.cutLinks(func(i int) bool { return set>>i&1 != 0 })
		return f
	}
	if seed%6 == 1 {
		f.Nodes = 5
		share := 0.05 + 0.35*rng.Float64()
		f.cutLinks(func(i int) bool { return i == 0 || rng.Float64() < share })
		return f
	}
	f.Nodes += 2 * (rng.IntN(4) / 3)
	order := rng.Perm(f.Nodes)
	a := order[0] + 1
	b := order[1] + 1
	c := order[2] + 1
	kinds := []func(){
		func() { f.SlowDisk = []int{a} },
		func() { f.SlowLink = []int{a} },
		func() { f.Paused = a },
		func() { f.Full = a },
		func() { f.Stale = [2]int{a, b} },
		func() { f.Swapped = [2]int{a, b} },
		func() { f.SlowDisk = f.all() },
		func() { f.SlowLink = f.all() },
		func() { f.SlowDisk, f.Cuts = []int{a}, [][2]int{{a, b}} },
		func() { f.SlowLink, f.Cuts = []int{a}, [][2]int{{b, c}} },
		func() { f.SlowDisk, f.Paused = []int{a}, b },
		func() { f.Full, f.Cuts = a, [][2]int{{b, c}, {c, b}} },
		func() { f.Intermittent, f.Cuts = true, [][2]int{{a, b}} },
		func() { f.Intermittent, f.Paused = true, a },
		func() { f.Intermittent, f.SlowDisk = true, []int{a} },
		func() { f.Intermittent, f.SlowLink = true, []int{a} },
		func() { f.LosesLarge = slices.Concat(f.linksFrom(a), f.linksTo(a)) },
		func() { f.LosesLarge = f.linksFrom(a) },
		func() { f.LosesLarge = f.linksTo(a) },
		func() { f.LosesLarge = [][2]int{{a, b}, {b, a}} },
		func() { f.Firewalled = a },
		func() { f.SlowLookups = true },
		func() { f.Window = smallWindow(rng) },
	}
	kinds[(seed/6*3+map[uint64]uint64{2: 0, 4: 1, 5: 2}[seed%6])%uint64(len(kinds))]()
	return f
}

func (f *lasting) all() (nodes []int) {
	for n := range f.Nodes {
		nodes = append(nodes, n+1)
	}
	return nodes
}

func (f *lasting) linksFrom(node int) (links [][2]int) {
	for _, other := range f.all() {
		if other != node {
			links = append(links, [2]int{node, other})
		}
	}
	return links
}

func (f *lasting) linksTo(node int) (links [][2]int) {
	for _, l := range f.linksFrom(node) {
		links = append(links, [2]int{l[1], l[0]})
	}
	return links
}

// disturbsAllLinks reports whether the faults delay the connections between all nodes, but break no link for long.
func (f *lasting) disturbsAllLinks() bool { return f.Swapped[0] != 0 || f.SlowLookups || f.Window != 0 }

// smallWindow returns a window that blocks the writers of most connections.
func smallWindow(rng *rand.Rand) int { return 256 << rng.IntN(5) }

// cutLinks numbers the directed links between the nodes, and cuts the chosen ones.
func (f *lasting) cutLinks(chosen func(number int) bool) {
	number := 0
	for _, from := range f.all() {
		for _, to := range f.all() {
			if from == to {
				continue
			}
			if chosen(number) {
				f.Cuts = append(f.Cuts, [2]int{from, to})
			}
			number++
		}
	}
}

// linked reports whether two nodes can exchange messages directly.
func (f *lasting) linked(a, b int) bool {
	if a == f.Paused || b == f.Paused {
		return false
	}
	if a != b && (a == f.Firewalled || b == f.Firewalled) {
		return false
	}
	broken := func(l [2]int) bool { return l == [2]int{a, b} || l == [2]int{b, a} }
	return !slices.ContainsFunc(slices.Concat(f.Cuts, f.LosesLarge), broken) && !broken(f.Stale)
}

// reaches reports whether a chain of working links connects two nodes.
func (f *lasting) reaches(a, b int) bool {
	found := []int{a}
	for i := 0; i < len(found); i++ {
		for _, n := range f.all() {
			if f.linked(found[i], n) && !slices.Contains(found, n) {
				found = append(found, n)
			}
		}
	}
	return a != f.Paused && slices.Contains(found, b)
}

// connected reports whether a node reaches a majority of all nodes.
func (f *lasting) connected(node int) bool {
	return hasMajority(f.all(), func(other int) bool { return f.reaches(node, other) })
}

// mustServe reports whether docs/guarantees.md promises progress for a partition with the given replicas.
func (f *lasting) mustServe(replicas []int) bool {
	return hasMajority(replicas, func(n int) bool { return n != f.Full && f.connected(n) })
}

func hasMajority(replicas []int, counts func(node int) bool) bool {
	sum := 0
	for _, n := range replicas {
		if counts(n) {
			sum++
		}
	}
	return 2*sum > len(replicas)
}

func (f *lasting) isSlow(node int) bool {
	return slices.Contains(f.SlowDisk, node) || slices.Contains(f.SlowLink, node)
}

// slowNode returns the node that is slower than all other nodes, or 0 if there is none.
func (f *lasting) slowNode() int {
	if slow := slices.Concat(f.SlowDisk, f.SlowLink); len(slow) == 1 {
		return slow[0]
	}
	return 0
}

// spares reports whether the faults leave a leader and a majority of the replicas alone.
func (f *lasting) spares(leader int, replicas []int) bool {
	healthy := func(n int) bool { return !f.isSlow(n) && n != f.Full }
	if f.disturbsAllLinks() || !healthy(leader) || !f.connected(leader) {
		return false
	}
	return hasMajority(replicas, func(n int) bool { return f.linked(leader, n) && healthy(n) })
}

// String names the faults.
func (f *lasting) String() string { return fmt.Sprintf("%+v", *f) }

// quietDisk is the disk of a node without a fault.
var quietDisk = simdisk.Limits{BytesPerSecond: 200e6, OpTime: syncTime, CacheBytes: 64 << 20}

// set starts or ends the faults.
func (f *lasting) set(c *cluster, on bool) {
	for _, link := range f.Cuts {
		c.net.Cut(link[0], link[1], on)
	}
	for _, link := range f.LosesLarge {
		c.net.SetFault(link[0], link[1], memnet.LosesLarge, on)
	}
	if f.Firewalled != 0 {
		for _, link := range f.linksTo(f.Firewalled) {
			c.net.SetFault(link[0], link[1], memnet.LosesDialled, on)
		}
	}
	if f.Paused != 0 {
		c.net.Pause(f.Paused, on)
	}
	if f.Full != 0 {
		disk, room := c.nodes[f.Full-1].currentDisk(), int64(diskBytes)
		free, _ := disk.Free(dataDir)
		if on {
			room -= free
		}
		disk.SetRoom(room)
	}
	for _, n := range f.SlowDisk {
		limits := quietDisk
		if on {
			limits.BytesPerSecond, limits.OpTime = limits.BytesPerSecond/slowFactor, limits.OpTime*slowFactor
		}
		c.nodes[n-1].limitedDisk().SetLimits(limits)
	}
	for _, n := range f.SlowLink {
		var link *memnet.SlowLink
		if on {
			const meanDelay = memnet.DefaultDelay * 6 / 10 // of a healthy link
			link = &memnet.SlowLink{Delay: (slowFactor - 1) * meanDelay, BytesPerSecond: 125e6 / slowFactor}
		}
		c.net.SetLink(n, link)
	}
	if f.Stale[0] != 0 {
		from, to := f.Stale[0], f.Stale[1]
		reached := to
		if on {
			reached = f.all()[slices.IndexFunc(f.all(), func(n int) bool { return n != from && n != to })]
		}
		c.net.Misdirect(from, to, reached)
	}
}

// hold keeps the faults in force until ctx is done, and then ends them.
func (f *lasting) hold(ctx context.Context, c *cluster, rng *rand.Rand) {
	defer f.set(c, false)
	f.set(c, true)
	if f.SlowLookups {
		c.net.SetLookupTime(lookupTime)
		defer c.net.SetLookupTime(0)
		for _, n := range f.all() {
			for _, link := range f.linksFrom(n) {
				c.net.Reset(link[0], link[1])
			}
		}
	}
	if f.Window != 0 {
		c.net.SetWindow(f.Window)
		defer c.net.SetWindow(memnet.DefaultWindow)
	}
	if f.Swapped[0] != 0 {
		a, b := f.Swapped[0], f.Swapped[1]
		for _, n := range f.all() {
			c.net.Misdirect(n, a, b)
			c.net.Misdirect(n, b, a)
		}
		sleep.For(ctx, swapTime)
		for _, n := range f.all() {
			c.net.Misdirect(n, a, a)
			c.net.Misdirect(n, b, b)
		}
	}
	for on := false; f.Intermittent && sleep.For(ctx, between(rng, time.Second, 4*time.Second)); on = !on {
		f.set(c, on)
	}
	<-ctx.Done()
}

func (n *node) limitedDisk() *simdisk.Disk {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.proc.disk
}
