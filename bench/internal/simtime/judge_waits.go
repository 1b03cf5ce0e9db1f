package simtime

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/bench/gate"
	"dyno/bench/internal/simtime/probe/wire"
)

// newWaits ends the name of the metric that counts a workload's new dependencies.
const newWaits = "waits.new"

// waitSeeds is how many seeds a FAIL needs. Each seed of the head must have the dependency, and no seed of the base.
// Chance does that to at most 1 in 4,096 of the dependencies that only some seeds reach.
const waitSeeds = 6

// waitPrefix begins the gate.Waiver.Metric of a waiver for a wait.
const waitPrefix = "wait "

// dependencies holds the waits of one commit in one workload.
type dependencies struct {
	seeds map[wire.Dependency]int             // in how many seeds a dependency has occurred
	lines map[wire.Dependency]map[string]bool // at which lines
	waits []wire.Wait                         // one for each dependency and line, in the order of their occurrence
}

func (d *dependencies) add(o wire.Outcome) {
	if d.seeds == nil {
		d.seeds, d.lines = map[wire.Dependency]int{}, map[wire.Dependency]map[string]bool{}
	}
	counted := map[wire.Dependency]bool{}
	for _, wait := range o.Waits {
		if !counted[wait.Dependency] {
			counted[wait.Dependency] = true
			d.seeds[wait.Dependency]++
		}
		if d.lines[wait.Dependency] == nil {
			d.lines[wait.Dependency] = map[string]bool{}
		}
		if !d.lines[wait.Dependency][wait.Line] {
			d.lines[wait.Dependency][wait.Line] = true
			d.waits = append(d.waits, wait)
		}
	}
}

// stopsOthers reports whether the wait delays other partitions or clients than the one that it serves.
func stopsOthers(d wire.Dependency) bool {
	return d.Role == wire.Worker || d.Role == wire.Flusher || d.Locked
}

// addedWaits returns one wait for each dependency that the head has in all seeds so far, and that the base lacks.
// A change of timing can lead a request to a wait that the base has only in another workload, such as a wait for
// memory. Such a wait is new only if it stops others.
func (w *workload) addedWaits() (added []wire.Wait) {
	judged, renamed := map[wire.Dependency]bool{}, map[wire.Dependency]int{}
	for _, wait := range w.headWaits.waits {
		d := wait.Dependency
		inBase := w.baseWaits.seeds[d] > 0 || w.knownWaits[d] && !stopsOthers(d)
		onlyInHead := !inBase && w.headWaits.seeds[d] == w.seeds
		if !judged[d] && onlyInHead && !w.hasMoved(wait, renamed) {
			added = append(added, wait)
		}
		judged[d] = true
	}
	return added
}

// hasMoved reports whether a wait is one of the base under a new name. The base's wait must have the same role and
// kind, and its function must have been changed or removed. Either that function has lost a line that stands for no
// other wait, which renamed counts, or both waits pass the same lock to the same operation.
func (w *workload) hasMoved(wait wire.Wait, renamed map[wire.Dependency]int) bool {
	for _, old := range w.baseWaits.waits {
		d := old.Dependency
		alike := d.Role == wait.Role && d.Kind == wait.Kind && d.Locked == wait.Locked
		if !alike || w.Kept[d.Place] {
			continue
		}
		if len(w.baseWaits.lines[d])-len(w.headWaits.lines[d]) > renamed[d] {
			renamed[d]++
			return true
		}
		if d.Locked && old.Waiter[0] == wait.Waiter[0] && old.Operation[0] == wait.Operation[0] {
			return true
		}
	}
	return false
}

// judgeWaits returns the row of the metric newWaits.
func (w *workload) judgeWaits() gate.Row {
	added := w.addedWaits()
	row := gate.Row{Name: w.name + "." + newWaits, Unit: "in total", Base: new(0.0), Head: new(float64(len(added))),
		Verdict: gate.Pass}
	added = slices.DeleteFunc(added, func(wait wire.Wait) bool {
		waiver := waiverOf(wait, w.Waivers)
		if waiver != nil {
			row.Verdict = gate.Waived
			row.Note = fmt.Sprintf("until %s: %s", waiver.Expires.Format(time.DateOnly), waiver.Reason)
		}
		return waiver != nil
	})
	switch {
	case len(added) == 0:
	case w.seeds < waitSeeds:
		row.Verdict, row.Note = gate.Inconclusive, ""
	default:
		row.Verdict = gate.Fail
		row.Note = w.describeWait(slices.MaxFunc(added, w.compareWaits))
	}
	return row
}

func functionsOf(wait wire.Wait) []string {
	return slices.Concat(wait.Holder, wait.Operation, wait.Waiter)
}

// waiverOf returns nil if no waiver names a function of the wait's stacks.
func waiverOf(wait wire.Wait, waivers []gate.Waiver) *gate.Waiver {
	for i, w := range waivers {
		function, ok := strings.CutPrefix(w.Metric, waitPrefix)
		if ok && w.Value > 0 && slices.Contains(functionsOf(wait), function) {
			return &waivers[i]
		}
	}
	return nil
}

// compareWaits prefers the wait that explains most: one that passes a changed function, stops a shared goroutine, and
// ends at a sync.
func (w *workload) compareWaits(a, b wire.Wait) int {
	score := func(wait wire.Wait) (n int) {
		changed := len(w.changedIn(functionsOf(wait))) > 0
		shared := wait.Role == wire.Worker || wait.Role == wire.Flusher
		for _, trait := range []bool{changed, shared, wait.Kind != wire.ForTimer, wait.Kind == "a sync"} {
			n *= 2
			if trait {
				n++
			}
		}
		return n
	}
	return cmp.Compare(score(a), score(b))
}

// changedIn returns the changed functions of a list, each once.
func (w *workload) changedIn(functions []string) (changed []string) {
	for _, name := range functions {
		if w.reached[name] && !slices.Contains(changed, name) {
			changed = append(changed, name)
		}
	}
	return changed
}

func (w *workload) describeWait(wait wire.Wait) string {
	operation := wait.Kind + " in " + w.shortStack(wait.Operation)
	text := fmt.Sprintf("%s can newly wait for %s", wait.Role, operation)
	if wait.Locked {
		wanted, held := w.lockAt(wait.WaiterLine), w.lockAt(wait.Line)
		text += fmt.Sprintf(": it takes %s in %s, and %s takes %s and holds it meanwhile", wanted, wait.Waiter[0],
			wait.Holder[0], held)
	}
	if changed := w.changedIn(functionsOf(wait)); len(changed) > 0 {
		return text + "; changed on these stacks: " + listOf(changed, 2*causesMax)
	}
	if len(w.reached) > 0 {
		text += "; changed functions that ran: " + listOf(slices.Sorted(maps.Keys(w.reached)), 2*causesMax)
	}
	return text
}

var lockCall = regexp.MustCompile(`([\w.\[\]]+)\.(?:R?Lock|TryLock|LockUnless|Wait|Do)\(`)

// lockAt names the lock that a line of the head takes.
func (w *workload) lockAt(line string) string {
	line = strings.TrimPrefix(line, "dyno/")
	file, digits, _ := strings.Cut(line, ":")
	number, _ := strconv.Atoi(digits)
	if w.HeadLine != nil {
		if call := lockCall.FindStringSubmatch(w.HeadLine(file, number)); call != nil {
			return fmt.Sprintf("the lock %s (%s)", call[1], line)
		}
	}
	return fmt.Sprintf("a lock (%s)", line)
}
