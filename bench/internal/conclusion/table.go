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
	"dyno/internal/textfile"
)

// Column defines how a quantity is printed in a table. A table with few configurations prints the quantity as a row
// instead.
type Column struct {
	Name  string // the name of the record.Unit
	Label string
	Scale float64
	Form  string
}

// Counts lists the counts of faults, records and kills. They are summed over a configuration's repetitions, because a
// median would hide a single loss.
var Counts = map[string]bool{"lost": true, "duplicated": true, "reordered": true, "corrupted": true, "acked": true,
	"errors": true, "kills": true, ValueUnchecked: true}

// Middle formats the median of the column's quantity over a configuration's valid repetitions. For a quantity
// listed in Counts, it formats the sum over all repetitions. It returns "-" if the quantity was not measured.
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

// CellText formats the value that the Middle method returns, followed by the range of values across the repetitions.
func (c Column) CellText(arm *record.Arm) string {
	text := c.Middle(arm)
	if vs := arm.Values(c.Name); len(vs) > 1 && !Counts[c.Name] {
		text += fmt.Sprintf("  ("+c.Form+" to "+c.Form+")", c.Scale*stats.Quantile(vs, 0),
			c.Scale*stats.Quantile(vs, 1))
	}
	return text
}

// lineWidth is the number of columns that a CI log shows.
const lineWidth = 120

// WriteWrapped prints text after the indent. It continues a long text on further lines, which are indented more.
func WriteWrapped(w io.Writer, indent, text string) {
	fmt.Fprintln(w, indent+strings.Join(textfile.Wrap(text, lineWidth-2-float64(len(indent))), "\n  "+indent))
}

// SideBySide returns a table with one column per configuration and one row per quantity. The first row has the
// configurations' titles. For a benchmark suite, a last row shows whether the WAL wrote to allocated, pre-filled or
// recycled disk space.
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

// SpaceTitle and SpaceAbout label the table row that says whether the WAL wrote to new or previously written space.
const (
	SpaceTitle = "log space"
	SpaceAbout = "the disk space that the log wrote to: allocated space was never written before, pre-filled and " +
		"recycled space was, and zero-filling means that more space was being prepared at the same time"
)

// WriteRows prints rows as aligned columns with the given padding.
func WriteRows(w io.Writer, padding int, flags uint, rows [][]string) error {
	t := tabwriter.NewWriter(w, 0, 0, padding, ' ', flags)
	for _, row := range rows {
		if flags&tabwriter.AlignRight != 0 { // A cell is aligned only if a tab follows it.
			row = append(row, "")
		}
		fmt.Fprintln(t, strings.Join(row, "\t"))
	}
	return t.Flush()
}

// ArmTitle returns the display name of a configuration.
func ArmTitle(name string) string {
	switch name {
	case ArmSaturate:
		return "full load"
	case ArmHalf:
		return "medium load"
	case ArmLight:
		return "light load"
	}
	return name
}

// VerdictLine formats the verdict of a run as one line.
func VerdictLine(run *record.Run) string {
	return strings.ToUpper(run.Verdict.Result) + ": " + run.Verdict.Text
}

// ObservedPhase is the key in record.Arm.Observed that lists the kinds of disk space that the WAL wrote to during the
// measurements, such as pre-filled or recycled space.
const ObservedPhase = "wal-phase"

// WriteExperiment prints an experiment's question, expectation, measurements and verdict. It omits columns that have no
// value in any configuration.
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
	if err := WriteRows(w, 2, tabwriter.AlignRight, rows); err != nil {
		return err
	}
	if err := WriteDisks(w, run); err != nil {
		return err
	}
	fmt.Fprint(w, "\nValues are medians. Intervals come from the order statistics of the repetitions; ratios use "+
		"paired repetitions.\n")
	for _, g := range run.Verdict.Targets {
		t := TextOf(run, &g)
		fmt.Fprintf(w, "%-8s %s: %s, %s, target %s\n", strings.ToUpper(g.Result), g.Name, t.Found, t.Span, t.Want)
	}
	for _, f := range run.Verdict.Factors {
		fmt.Fprintf(w, "factor   %s: %s\n", f.Name, FactorText(&f))
	}
	for _, f := range run.Verdict.Fits {
		fmt.Fprintf(w, "fit      %s, %s: sigma %s %%, kappa %s millionths\n", f.Path, f.Where,
			Estimate(100, f.Sigma, f.SigmaRange), Estimate(1e6, f.Kappa, f.KappaRange))
	}
	for _, note := range run.Notes {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	_, err := fmt.Fprintf(w, "%s\n", VerdictLine(run))
	return err
}
