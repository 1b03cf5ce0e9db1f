package attribute

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"dyno/bench/stats"

	"github.com/google/pprof/profile"
)

// Source is a kind of profile that shows waiting.
type Source string

// These are the profiles that FindWaits reads.
const (
	WallProfile  Source = "fgprof" // samples of all goroutines; the only source for sleeps and system calls
	BlockProfile Source = "block"  // the time spent waiting for locks and channels
	MutexProfile Source = "mutex"  // the time spent waiting for locks, charged to the function that unlocks
)

// Sources lists all kinds of profile that show waiting.
var Sources = []Source{WallProfile, BlockProfile, MutexProfile}

// WaitBlock holds the profiles of one block of paired runs, first for base and then for head. Each profile covers one
// process, and must state its duration.
type WaitBlock [2]map[Source][]*profile.Profile

// WaitKind says how a function waits.
type WaitKind string

const (
	sleeps    WaitKind = "sleeps"
	holdsLock WaitKind = "holds a contended lock"
	onLock    WaitKind = "waits for a lock"
	onSyscall WaitKind = "waits in a system call"
	onChannel WaitKind = "waits for a goroutine or a timer"
	onNetwork WaitKind = "waits for the network"
)

// passive reports whether goroutines also wait in this way when they have no work.
func (k WaitKind) passive() bool { return k == onChannel || k == onNetwork }

// Waits lists the places in which the head commit waits longer than the base commit.
type Waits struct {
	Named   []Wait   `json:"named"`             // the most likely cause first
	Missing []string `json:"missing,omitempty"` // one sentence for each kind of profile that was left out
	Phase   string   `json:"phase,omitempty"`   // benchmark phase that was profiled; set by the caller
}

// Wait is one function that waits longer.
type Wait struct {
	Function string   `json:"function"`
	Kind     WaitKind `json:"kind"`
	From     string   `json:"from,omitempty"` // the caller that contributes most to the increase
	// Base and Head are the milliseconds of waiting per second and process, summed over all goroutines.
	Base float64 `json:"base"`
	Head float64 `json:"head"`
	Q    float64 `json:"q"` // p-value of the increase, adjusted for multiple tests
	// Doubt says why the wait may be harmless. It is empty for a likely cause.
	Doubt string `json:"doubt,omitempty"`
}

const (
	// waitBlocksMin lets a single wait be significant among 200 tested waits.
	waitBlocksMin = 12
	waitFloor     = 1.0 // ms/s; shorter waits are noise
	// A wait is listed only if it grew by these factors. Idle goroutines wait far longer than any request does, but
	// their waits grow by a small factor.
	growthMin, passiveGrowthMin = 1.25, 2.0
)

// growth returns the factor by which the wait grew. The floor keeps it finite for a new wait.
func (w *Wait) growth() float64 { return w.Head / (w.Base + waitFloor) }

// site identifies a wait by the innermost function of the project.
type site struct {
	function string
	kind     WaitKind
}

// waiting holds the measurements of one site.
type waiting struct {
	time    sides
	callers map[string]float64 // the increase by caller
	roots   map[string]bool    // the outermost functions of the project, which identify the goroutines
}

// waitTable holds all waits of both commits.
type waitTable struct {
	own       string
	blocks    int
	usable    map[Source]bool
	sites     map[site]*waiting
	baseRoots map[string]bool // the goroutines that the base commit has
}

// FindWaits finds the functions that wait longer in the head commit, with the same test as Attribute. It ranks them by
// their growth factor, with possibly idle functions last. It leaves out a kind of profile that one
// of the commits lacks. The parameter own is the name prefix of the project's functions. Error: ErrBlocks.
func FindWaits(blocks []WaitBlock, own string, seed uint64) (*Waits, error) {
	if len(blocks) < waitBlocksMin || len(blocks) > stats.FlipsMax {
		return nil, fmt.Errorf("%w: got %d blocks of runs, want %d to %d", ErrBlocks, len(blocks), waitBlocksMin,
			stats.FlipsMax)
	}
	out := &Waits{}
	t := waitTable{own, len(blocks), map[Source]bool{}, map[site]*waiting{}, map[string]bool{}}
	for _, source := range Sources {
		side := lacking(blocks, source)
		t.usable[source] = side == ""
		if side != "" {
			out.Missing = append(out.Missing,
				fmt.Sprintf("The %s profiles were left out: those of %s are missing or empty.", source, side))
		}
	}
	for n, b := range blocks {
		for _, source := range Sources {
			if t.usable[source] {
				t.add(n, 0, source, b[0][source])
				t.add(n, 1, source, b[1][source])
			}
		}
	}
	out.Named = t.longer(seed)
	return out, nil
}

// lacking names a side that has a block without the profile, or no samples at all. It returns "" if there is none. A
// program that does not enable sampling serves empty profiles, against which every wait would look new.
func lacking(blocks []WaitBlock, source Source) string {
	for side, name := range []string{"base", "head"} {
		samples := 0
		for _, b := range blocks {
			if duration(b[side][source]) <= 0 {
				return name
			}
			for _, p := range b[side][source] {
				samples += len(p.Sample)
			}
		}
		if samples == 0 {
			return name
		}
	}
	return ""
}

func duration(profiles []*profile.Profile) (ns int64) {
	for _, p := range profiles {
		ns += p.DurationNanos
	}
	return ns
}

// waitHelpers lists the prefixes of functions that stand in for the packages net and time, also in older commits. The
// caller of such a function is the function that waits.
var waitHelpers = []string{
	"dyno/engine/internal/socket.", "dyno/internal/sleep.", "dyno/engine/internal/lifecycle.Sleep",
}

// add adds the profiles of one side in one block.
func (t *waitTable) add(block, side int, source Source, profiles []*profile.Profile) {
	scale := 1000 / float64(duration(profiles))
	for _, p := range profiles {
		for _, sample := range p.Sample {
			names := functionNames(sample)
			ours := slices.DeleteFunc(slices.Clone(names), func(n string) bool {
				return !strings.HasPrefix(n, t.own) || calls([]string{n}, waitHelpers...)
			})
			if len(ours) == 0 || calls(names, "net/http/pprof.", "github.com/felixge/fgprof.") {
				continue
			}
			root := ours[len(ours)-1]
			if side == 0 {
				t.baseRoots[root] = true
			}
			at := site{ours[0], t.kindOf(source, names[:slices.Index(names, ours[0])])}
			if at.kind == "" {
				continue
			}
			w := t.sites[at]
			if w == nil {
				w = &waiting{sides{make(costs, t.blocks), make(costs, t.blocks)}, map[string]float64{},
					map[string]bool{}}
				t.sites[at] = w
			}
			time := scale * float64(sample.Value[len(sample.Value)-1]) // each source has a count, then nanoseconds
			w.time[side][block] += time
			w.roots[root] = true
			if len(ours) > 1 {
				w.callers[ours[1]] += [2]float64{-time, time}[side]
			}
		}
	}
}

// calls reports whether the name of one of the functions starts with one of the prefixes.
func calls(names []string, prefixes ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) })
	})
}

// kindOf classifies a sample by its frames below the project's code. It returns "" if the goroutine was running, or if
// another source measures the wait more precisely.
func (t *waitTable) kindOf(source Source, below []string) WaitKind {
	lock := calls(below, "sync.(*Mutex).", "sync.(*RWMutex).")
	switch {
	case source == MutexProfile && lock:
		return holdsLock
	case source == MutexProfile: // a lock inside the runtime
	case calls(below, "time.Sleep"):
		return sleeps
	case calls(below, "internal/poll.(*pollDesc).wait"):
		return onNetwork
	case calls(below, "syscall.", "golang.org/x/sys/unix."):
		return onSyscall
	case source == WallProfile && (t.usable[BlockProfile] || !calls(below, "runtime.gopark")):
	case lock:
		return onLock
	case calls(below, "runtime.chan", "runtime.selectgo", "sync.(*Cond).Wait", "sync.(*WaitGroup).Wait"):
		return onChannel
	}
	return ""
}

// longer returns the waits that grew significantly, the most likely cause first.
func (t *waitTable) longer(seed uint64) []Wait {
	tested := slices.SortedFunc(maps.Keys(t.sites), func(x, y site) int {
		return cmp.Or(cmp.Compare(x.function, y.function), cmp.Compare(x.kind, y.kind))
	})
	tested = slices.DeleteFunc(tested, func(at site) bool {
		return t.sites[at].time[0].mean()+t.sites[at].time[1].mean() < waitFloor
	})
	var p []float64
	for _, at := range tested {
		p = append(p, stats.SignFlip(t.sites[at].time.rise(), seed))
	}
	var likely, doubtful []Wait
	for i, q := range stats.BenjaminiHochberg(p) {
		at := tested[i]
		time := t.sites[at].time
		w := Wait{Function: at.function, Kind: at.kind, Base: time[0].mean(), Head: time[1].mean(), Q: q}
		grewTooLittle := w.growth() < growthMin || at.kind.passive() && w.growth() < passiveGrowthMin
		if q > FalseDiscoveries || grewTooLittle {
			continue
		}
		if callers := sortedParts(t.sites[at].callers); len(callers) > 0 && callers[0].More > 0 {
			w.From = callers[0].Name
		}
		if w.Doubt = t.doubt(at, tested); w.Doubt == "" {
			likely = append(likely, w)
		} else {
			doubtful = append(doubtful, w)
		}
	}
	for _, list := range [][]Wait{likely, doubtful} {
		slices.SortStableFunc(list, func(x, y Wait) int { return cmp.Compare(y.growth(), x.growth()) })
	}
	return append(likely, doubtful...)
}

// doubt says why a longer wait may be harmless, or returns "".
func (t *waitTable) doubt(at site, all []site) string {
	w := t.sites[at]
	if w.time[0].mean() > 0 {
		if at.kind.passive() {
			return "may be idle, or the effect of another wait"
		}
		return ""
	}
	runsIn := func(roots map[string]bool) bool {
		return slices.ContainsFunc(slices.Collect(maps.Keys(w.roots)), func(root string) bool { return roots[root] })
	}
	newRoot := !runsIn(t.baseRoots) // renaming a type or a package also renames the root
	if newRoot && (at.kind.passive() || at.kind == sleeps) {
		return "a new goroutine, which may be idle"
	}
	for _, other := range all {
		if other.kind != at.kind {
			continue
		}
		old := t.sites[other]
		vanishedHere := old.time[1].mean() == 0 && (newRoot || runsIn(old.roots))
		if vanishedHere && w.time[1].mean() < passiveGrowthMin*old.time[0].mean() {
			return "may only have moved from " + other.function
		}
	}
	return ""
}
