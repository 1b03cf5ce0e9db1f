package gate

import (
	"fmt"
	"slices"
	"strings"

	"dyno/bench/counters"
)

// bytesTolerance is the fraction by which a byte counter is allowed to exceed its baseline value.
const bytesTolerance = 0.001

// writeBaselineCommand is the command that updates the baseline.
const writeBaselineCommand = "dyno gate --write-baseline"

// Counters holds the counter sets of two commits, and the other inputs that JudgeCounters needs to compare them.
type Counters struct {
	BaseName, HeadName string
	Base, Head         *counters.Set
	Unequal            []counters.Unequal // counters that differ between repeated runs of one commit
	Waivers            []Waiver
}

// JudgeCounters decides the verdict of the counter gate. It applies these rules to each counter:
//
//	calls, messages             any increase fails
//	bytes                       an increase above 0.1 % fails
//	allocations, their bytes    an increase above both 1 % and an absolute floor fails
//	                            (counters.AllocShare, AllocFloor and AllocFloorBytes)
//	retained bytes              an increase above counters.KeptFloor fails
//	a decrease                  IMPROVED: the baseline should be updated
//	an increase within a waiver WAIVED
//	repeats disagree            fails if even the lowest count is too high, otherwise QUARANTINED;
//	                            UNMEASURABLE for fsyncs, wal-bytes, raft-messages and raft-bytes
//	different Go versions       allocations are ADVISORY: reported but not judged
//
// The verdict is also UNMEASURABLE if the workloads differ, or if a counter of the base commit is missing in the head
// commit. Each counter is judged separately, so a decrease in one counter does not compensate for an increase in
// another.
func JudgeCounters(in Counters) *Report {
	r := &Report{Schema: ReportSchema, Lane: "x", Base: side(in.BaseName, in.Base), Head: side(in.HeadName, in.Head)}
	if in.Base.Workload != in.Head.Workload {
		r.Verdict = Unmeasurable
		r.Text = fmt.Sprintf("the workloads of base (%s) and head (%s) differ; run %s", in.Base.Workload,
			in.Head.Workload, writeBaselineCommand)
		return r
	}
	r.Rows = in.rows()
	if other := in.toolchainMismatch(); other != "" {
		r.Notes = append(r.Notes, "allocations are not judged: "+other+"; run "+writeBaselineCommand)
	}
	r.Verdict, r.Text = in.conclude(r.Rows)
	return r
}

// Moved returns a line of text for each counter that differs between an old and a new baseline. The user should see
// these lines, because updating the baseline accepts the changes without any further check.
func Moved(was, now *counters.Set) (lines []string) {
	r := JudgeCounters(Counters{BaseName: "was", HeadName: "now", Base: was, Head: now})
	if len(r.Rows) == 0 {
		return []string{r.Text}
	}
	for i := range r.Rows {
		row := &r.Rows[i]
		switch {
		case row.Base == nil:
			lines = append(lines, fmt.Sprintf("%s is new: %s %s", row.Name, formatNumber(*row.Head), row.Unit))
		case row.Head == nil:
			lines = append(lines, row.Name+" is no longer counted")
		case row.Verdict == Fail || row.Verdict == Improved:
			lines = append(lines, fmt.Sprintf("%s from %s to %s %s (%s)", row.Name, formatNumber(*row.Base),
				formatNumber(*row.Head), row.Unit, row.change()))
		}
	}
	return lines
}

// Baseline computes the new baseline from the old baseline and the current counters. The new baseline has the current
// counts, except that a counter that rose within its tolerance keeps its old count. Otherwise a counter could rise by
// its tolerance with every update of the baseline.
func Baseline(was, now *counters.Set) *counters.Set {
	out := *now
	out.Counters = slices.Clone(now.Counters)
	same := was.Workload == now.Workload && was.Go == now.Go && was.Arch == now.Arch
	for i := range out.Counters {
		c := &out.Counters[i]
		m, _ := c.Metric()
		old := was.Find(c.Name)
		sameWork := same && old != nil && old.Records == c.Records
		if sameWork && old.Count < c.Count && !exceeds(m, old, c) {
			c.Count = old.Count
		}
	}
	return &out
}

func side(name string, s *counters.Set) Side {
	return Side{Name: name, Commit: s.Commit.Hash, Dirty: s.Commit.Dirty, Go: s.Go + " " + s.Arch}
}

func (in *Counters) rows() (rows []Row) {
	unsteady := func(c *counters.Counter) bool {
		return slices.ContainsFunc(in.Unequal, func(u counters.Unequal) bool { return u.Name == c.Name })
	}
	for i := range in.Base.Counters {
		base := &in.Base.Counters[i]
		switch head := in.Head.Find(base.Name); {
		case unsteady(base): // reported by the loop over in.Unequal below
		case head == nil:
			rows = append(rows, Row{Name: base.Name, Unit: unit(base), Base: new(base.Value()), Verdict: Unmeasurable,
				Note: "head lacks this counter"})
		default:
			rows = append(rows, in.compare(base, head))
		}
	}
	for i := range in.Head.Counters {
		if head := &in.Head.Counters[i]; in.Base.Find(head.Name) == nil && !unsteady(head) {
			rows = append(rows, Row{Name: head.Name, Unit: unit(head), Head: new(head.Value()), Verdict: Advisory,
				Note: "new counter, missing in base; run " + writeBaselineCommand})
		}
	}
	for _, u := range in.Unequal {
		rows = append(rows, in.judgeUnstable(u))
	}
	return rows
}

func unit(c *counters.Counter) string {
	m, _ := c.Metric()
	return m.Unit
}

// toolchainMismatch describes a difference in Go version or architecture, which makes allocations incomparable. It
// returns "" if there is none.
func (in *Counters) toolchainMismatch() string {
	for _, of := range [][2]string{{in.Base.Go, in.Head.Go}, {in.Base.Arch, in.Head.Arch}} {
		if of[0] != of[1] {
			return fmt.Sprintf("base was built with %s, head with %s", of[0], of[1])
		}
	}
	return ""
}

// judgeUnstable judges a counter that differs between repeated runs of one commit. The counter fails if even its lowest
// count is too high. Otherwise it is quarantined, which means that it is reported but not judged.
func (in *Counters) judgeUnstable(u counters.Unequal) Row {
	note := fmt.Sprintf("repeats do not agree: %d", u.Counts)
	if base := in.Base.Find(u.Name); base != nil && !u.Core {
		least := *base
		least.Count = slices.Min(u.Counts)
		if row := in.compare(base, &least); row.Verdict == Fail || row.Verdict == Waived {
			row.Note = strings.TrimPrefix(row.Note+"; "+note, "; ")
			return row
		}
	}
	return Row{Name: u.Name, Unit: unit(&counters.Counter{Name: u.Name}), Verdict: Quarantined, Note: note}
}

// compare judges the change in one counter between the base commit and the head commit.
func (in *Counters) compare(base, head *counters.Counter) Row {
	m, _ := base.Metric()
	b, h := base.Value(), head.Value()
	row := Row{Name: base.Name, Unit: m.Unit, Base: &b, Head: &h, Verdict: Pass}
	if b > 0 {
		row.Change = new(h/b - 1)
	} else if h == 0 {
		row.Change = new(float64)
	}
	switch {
	case m.Kind == counters.Alloc && in.toolchainMismatch() != "":
		row.Verdict = Advisory
	case exceeds(m, base, head):
		row.Verdict, row.Note = Fail, m.Blind
		in.waive(&row, b, h)
	case exceeds(m, head, base):
		row.Verdict, row.Note = Improved, writeBaselineCommand
	}
	return row
}

// exceeds reports whether the head commit's count exceeds the base commit's count by more than the metric's tolerance.
func exceeds(m counters.Metric, base, head *counters.Counter) bool {
	switch m.Kind {
	case counters.Alloc:
		return counters.Exceeds(base, head)
	case counters.Bytes:
		return head.Value() > base.Value()*(1+bytesTolerance)
	}
	return head.Value() > base.Value()
}

// waive applies a waiver (a temporary permission to exceed the baseline) to a failing counter, if the counter has one.
func (in *Counters) waive(row *Row, base, head float64) {
	i := slices.IndexFunc(in.Waivers, func(w Waiver) bool { return w.Metric == row.Name })
	if i < 0 {
		return
	}
	w := &in.Waivers[i]
	day := w.Expires.Format("2006-01-02")
	if limit := w.limit(base); head > limit {
		row.Note = fmt.Sprintf("a waiver until %s allows %s: %s", day, formatNumber(limit), w.Reason)
		return
	}
	row.Verdict, row.Note = Waived, fmt.Sprintf("until %s: %s", day, w.Reason)
}

func (in *Counters) conclude(rows []Row) (Verdict, string) {
	var core, missing, worse []string
	for _, u := range in.Unequal {
		if u.Core {
			core = append(core, u.Name)
		}
	}
	for i := range rows {
		switch r := &rows[i]; r.Verdict {
		case Unmeasurable:
			missing = append(missing, r.Name)
		case Fail:
			worse = append(worse, r.Name+" "+r.change())
		}
	}
	const namesMax = 5
	switch {
	case len(core) > 0:
		return Unmeasurable, "the replay is not deterministic, which is a bug in the replay; unstable counters: " +
			strings.Join(core, ", ")
	case len(missing) > 0:
		return Unmeasurable, fmt.Sprintf("head lacks counters that base has: %s; if that is intended, run %s",
			strings.Join(missing, ", "), writeBaselineCommand)
	case len(worse) == 0:
		return Pass, passText(rows)
	}
	text := fmt.Sprintf("%d of %d counters rose: %s", len(worse), len(rows),
		strings.Join(worse[:min(len(worse), namesMax)], ", "))
	if len(worse) > namesMax {
		text += fmt.Sprintf(" and %d more", len(worse)-namesMax)
	}
	return Fail, text
}

// passText returns the reason for a PASS. It says how many counters were judged, and how many are improved, waived,
// advisory or quarantined.
func passText(rows []Row) string {
	count := map[Verdict]int{}
	for i := range rows {
		count[rows[i].Verdict]++
	}
	text := fmt.Sprintf("%d counters judged, none above what is allowed", len(rows)-count[Advisory]-count[Quarantined])
	separator := "; "
	for _, v := range []Verdict{Improved, Waived, Advisory, Quarantined} {
		if count[v] > 0 {
			text += fmt.Sprintf("%s%d %s", separator, count[v], strings.ToLower(string(v)))
			separator = ", "
		}
	}
	if count[Improved] > 0 {
		text += "; bring the baseline up to date: " + writeBaselineCommand
	}
	return text
}
