package conclusion

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// Column is a quantity of the table for people, scaled and named: one line where
// there are few arms, a column where there are many.
type Column struct {
	Name  string // of the unit
	Label string
	Scale float64
	Form  string
}

// suiteRows are the quantities of a suite that are printed, each with its form.
var suiteRows = rowsOf("throughput:%.0f", "bandwidth:%.1f",
	"response_p50:%.2f", "response_p99:%.2f", "response_p999:%.2f",
	"lost:%.0f", "duplicated:%.0f", "reordered:%.0f", "corrupted:%.0f", ValueOther+":%.0f", ValueStolen+":%.0f",
	"fsyncs:%.0f", "entries_per_sync:%.1f", "records_per_sync:%.0f", "broker_cpu:%.2f", "client_cpu:%.2f",
	"objects_per_batch:%.2f", "wal_bytes:%.3f", "disk_bytes:%.3f", "wal_allocated:%.0f",
	ValueDiskTraffic+":%.2f", ValueReclaimed+":%.1f", ValueFreed+":%.2f", ValueDiskWrite+":%.0f")

// rowsOf are columns that have the names and scales of pages.
func rowsOf(names ...string) (list []Column) {
	for _, name := range names {
		name, form, _ := strings.Cut(name, ":")
		u := UnitsOf(name)[0]
		list = append(list, Column{name, TitleOf(u), ScaleOf(u), form})
	}
	return list
}

// Counts are added up over repetitions; a median would hide a single loss.
var Counts = map[string]bool{"lost": true, "duplicated": true, "reordered": true, "corrupted": true, "acked": true,
	"errors": true, "kills": true, ValueUnchecked: true}

// Middle is the median over an arm's good repetitions, or the sum of a count over
// all of them; "-" where nothing was measured.
func (c Column) Middle(arm *record.Arm) string {
	if Counts[c.Name] {
		sum, seen := 0.0, false
		for _, rep := range arm.Repetitions {
			v, ok := rep.Values[c.Name]
			sum, seen = sum+v, seen || ok
		}
		if !seen {
			return "-"
		}
		return fmt.Sprintf(c.Form, sum)
	}
	vs := arm.Values(c.Name)
	if len(vs) == 0 {
		return "-"
	}
	return fmt.Sprintf(c.Form, c.Scale*stats.Median(vs))
}

// CellText is middle with the range of the repetitions behind it.
func (c Column) CellText(arm *record.Arm) string {
	text := c.Middle(arm)
	if vs := arm.Values(c.Name); len(vs) > 1 && !Counts[c.Name] {
		text += fmt.Sprintf("  ("+c.Form+" to "+c.Form+")", c.Scale*stats.Quantile(vs, 0), c.Scale*stats.Quantile(vs, 1))
	}
	return text
}

// WriteTable prints a suite's run for people.
func WriteTable(w io.Writer, run *record.Run) error {
	a := AnswerOf(run, nil, nil)
	fmt.Fprintf(w, "\n%s  %s\n\n", run.ID, a.Title)
	for _, f := range a.Figures {
		fmt.Fprintf(w, "  %s %s %s\n", f.Value, f.Unit, f.About)
	}
	for _, j := range a.Judgements {
		fmt.Fprintf(w, "  %s: %s\n", j.Title, j.Why)
	}
	for _, text := range Uncounted(run) {
		fmt.Fprintf(w, "  Not counted: %s\n", text)
	}
	fmt.Fprintf(w, "\nmedian (range) of %v repetitions\n\n", run.Config["repetitions"])
	measured := slices.DeleteFunc(slices.Clone(suiteRows), func(c Column) bool {
		return !slices.ContainsFunc(run.Arms, func(arm record.Arm) bool { return c.Middle(&arm) != "-" })
	})
	rows := SideBySide(run, measured, func(c Column) string { return c.Label }, Column.CellText)
	if err := writeRows(w, 3, 0, rows); err != nil {
		return err
	}
	for _, note := range run.Notes {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	return nil
}

// SideBySide is a table with a column for each arm: their titles, a row for each quantity, and
// for a suite the states of the space that the log was written into.
func SideBySide[Q any](run *record.Run, of []Q, label func(Q) string, cell func(Q, *record.Arm) string) [][]string {
	var rows [][]string
	add := func(label string, text func(*record.Arm) string) {
		row := []string{label}
		for i := range run.Arms {
			row = append(row, text(&run.Arms[i]))
		}
		rows = append(rows, row)
	}
	add("", func(arm *record.Arm) string { return ArmTitle(arm.Name) })
	for _, q := range of {
		add(label(q), func(arm *record.Arm) string { return cell(q, arm) })
	}
	if run.Kind == record.KindSuite {
		add(SpaceTitle, func(arm *record.Arm) string { return cmp.Or(arm.Observed[ObservedPhase], "-") })
	}
	return rows
}

// SpaceTitle names the states of the space that the log was written into.
const (
	SpaceTitle = "log space"
	SpaceAbout = "what the log was written into: allocated is fresh space, pre-filled and recycled is space " +
		"written before, zero-filling is what prepares more of it meanwhile"
)

// writeRows prints a table in columns that are so far apart.
func writeRows(w io.Writer, apart int, flags uint, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, apart, ' ', flags)
	for _, row := range rows {
		fmt.Fprintln(t, strings.Join(row, "\t")+"\t")
	}
	return t.Flush()
}

// ArmTitle is what people call a configuration.
func ArmTitle(name string) string {
	switch name {
	case ArmSaturate:
		return "full load"
	case ArmHalf:
		return "half load"
	}
	return name
}

func VerdictLine(run *record.Run) string {
	return strings.ToUpper(run.Verdict.Result) + ": " + run.Verdict.Text
}

// ObservedPhase says which states of WAL space an arm's timed windows met.
const ObservedPhase = "wal-phase"

// WriteExperiment prints question, expectation, arms and verdict for people. A
// column that no arm has a value of is left out.
func WriteExperiment(w io.Writer, run *record.Run, columns []Column) error {
	fmt.Fprintf(w, "\n%s\nquestion: %s\nexpected: %s\n\n", run.ID, run.Question, run.Expectation)
	columns = slices.DeleteFunc(slices.Clone(columns), func(c Column) bool {
		return !slices.ContainsFunc(run.Arms, func(arm record.Arm) bool { return c.Middle(&arm) != "-" })
	})
	rows := [][]string{{"configuration", "n"}}
	for _, c := range columns {
		rows[0] = append(rows[0], c.Label)
	}
	for i := range run.Arms {
		arm := &run.Arms[i]
		row := []string{arm.Name, RepetitionsWord(arm)}
		for _, c := range columns {
			row = append(row, c.Middle(arm))
		}
		rows = append(rows, row)
	}
	if err := writeRows(w, 2, tabwriter.AlignRight, rows); err != nil {
		return err
	}
	fmt.Fprintf(w, "\nmedians; an interval is that of order statistics over repetitions, for a ratio over those run next to each other\n")
	for _, g := range run.Verdict.Targets {
		t := TextOf(run, &g)
		fmt.Fprintf(w, "%-8s %s: %s, %s, wanted %s\n", strings.ToUpper(g.Result), g.Name, t.Found, t.Span, t.Want)
	}
	for _, f := range run.Verdict.Factors {
		fmt.Fprintf(w, "factor   %s: %s\n", f.Name, FactorText(&f))
	}
	for _, f := range run.Verdict.Fits {
		fmt.Fprintf(w, "fit      %s, %s: sigma %s %%, kappa %s millionths\n", f.Path, f.Where, Estimate(100, f.Sigma, f.SigmaRange), Estimate(1e6, f.Kappa, f.KappaRange))
	}
	for _, note := range run.Notes {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	_, err := fmt.Fprintf(w, "%s\n", VerdictLine(run))
	return err
}
