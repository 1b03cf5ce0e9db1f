package simulation

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"runtime"
	"slices"
	"strings"
	"testing/synctest"
)

// callStack and allocated have the layouts of the patched runtime; see internal/seeded.
type (
	callStack [12]uintptr
	allocated struct{ objects, bytes int64 }
)

// census counts the allocations of the nodes, by the code that has made them. The counts are exact, and omit the
// simulated disks, the network and the clients.
type census struct {
	names []string // by the runtime's number of a call stack; "" if the stack does not belong to a node
}

// sites holds an amount for each place in the code.
type sites map[string]int64

func (s sites) sum() (total int64) {
	for _, n := range s {
		total += n
	}
	return total
}

// grownSince lists the sites that have grown most.
func (s sites) grownSince(earlier sites) string {
	const listedMax = 12
	names := slices.SortedFunc(maps.Keys(s), func(a, b string) int {
		return cmp.Or(cmp.Compare(s[b]-earlier[b], s[a]-earlier[a]), cmp.Compare(a, b))
	})
	var list strings.Builder
	for _, name := range names[:min(len(names), listedMax)] {
		if s[name] > earlier[name] {
			fmt.Fprintf(&list, "\n\t%+9d to %9d  %s", s[name]-earlier[name], s[name], name)
		}
	}
	return list.String()
}

// collect runs a garbage collection while all other goroutines are blocked, so that it cannot change their order. No
// other collection may run while allocations are counted.
func (c *census) collect(live []allocated) {
	synctest.Wait()
	collectNumbered()
	countLive(live)
}

// live returns the number and the bytes of the reachable objects, without the contents of pools.
func (c *census) live() (objects, bytes sites) {
	c.collect(nil) // a pool keeps its objects for one collection
	stacks, _ := allocationSites()
	counts := make([]allocated, len(stacks))
	c.collect(counts)
	return c.bySite(stacks, counts)
}

// allocations returns the objects and the bytes of all allocations so far.
func (c *census) allocations() (objects, bytes sites) { return c.bySite(allocationSites()) }

func (c *census) bySite(stacks []callStack, counts []allocated) (objects, bytes sites) {
	objects, bytes = sites{}, sites{}
	for _, stack := range stacks[len(c.names):] {
		c.names = append(c.names, siteOf(stack))
	}
	for i, n := range counts {
		if name := c.names[i]; name != "" && n.objects > 0 {
			objects[name] += n.objects
			bytes[name] += n.bytes
		}
	}
	return objects, bytes
}

// harness lists the prefixes of the functions whose allocations do not belong to a node.
var harness = []string{
	"dyno/engine/internal/simulation.", "dyno/internal/aging.", "dyno/internal/simdisk.", "dyno/wal/vfs.NewMem",
	"dyno/wal/vfs.(*Mem)", "dyno/wal/vfs.(*mem", "dyno/wal/vfs.nameOp", "dyno/wal/vfs.(*limited", "dyno/wal/vfs.(*slow",
	"dyno/wal/vfs.sortedNames", "dyno/wal/vfs.memErr", "dyno/internal/memnet.",
}

// siteOf names the two innermost functions of dyno in a call stack, or else the innermost function of a library. It
// returns "" if the innermost function of dyno belongs to the harness.
func siteOf(stack callStack) string {
	var ours []string
	library := "runtime"
	frames := runtime.CallersFrames(slices.DeleteFunc(stack[:], func(pc uintptr) bool { return pc == 0 }))
	for more := true; more && len(ours) < 2; {
		var f runtime.Frame
		f, more = frames.Next()
		begins := func(prefix string) bool { return strings.HasPrefix(f.Function, prefix) }
		switch {
		case len(ours) == 0 && slices.ContainsFunc(harness, begins):
			return ""
		case begins("dyno/"):
			ours = append(ours, fmt.Sprintf("%s (%s:%d)", path.Base(f.Function), path.Base(f.File), f.Line))
		case library == "runtime" && !begins("runtime.") && !begins("internal/"):
			library = f.Function
		}
	}
	return cmp.Or(strings.Join(ours, " < "), library)
}
