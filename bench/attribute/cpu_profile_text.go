package attribute

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// listMax is the maximum number of functions that are printed. The JSON output is not limited.
const listMax = 10

// Headline returns a one-sentence summary of the profile comparison.
func (a *Attribution) Headline() string {
	total := fmt.Sprintf("%+.3f CPU-s per million records (%+.3f to %+.3f) in total", a.Total.More, a.Total.Low,
		a.Total.High)
	if len(a.Named) == 0 {
		return "no function got slower by more than noise; " + total +
			"; a CPU profile does not show time spent waiting"
	}
	f := &a.Named[0]
	of := ""
	if f.Share > 0 {
		of = ", " + f.share() + " of the rise"
	}
	return fmt.Sprintf("%s got slower by %.3f CPU-s per million records%s; %s", f.Name, f.Rose.More, of, total)
}

// share formats Share as a percentage.
func (f *Function) share() string {
	if f.Share <= 0 {
		return "-"
	}
	return fmt.Sprintf("%.0f %%", 100*f.Share)
}

// notes returns the details about f that have no column of their own in the table.
func (f *Function) notes() string {
	var notes []string
	if f.Was != "" {
		notes = append(notes, "was "+f.Was)
	}
	if f.Deep {
		notes = append(notes, "including callees")
	}
	for _, p := range f.In {
		notes = append(notes, fmt.Sprintf("in %s %+.3f", p.Name, p.More))
	}
	if f.From != "" {
		notes = append(notes, "from "+f.From)
	}
	if len(f.Against) > 0 {
		notes = append(notes, "minus the decrease in "+strings.Join(f.Against, ", "))
	}
	return strings.Join(notes, "; ")
}

// listed returns the first listMax of the functions that got slower.
func (a *Attribution) listed() []Function { return a.Named[:min(len(a.Named), listMax)] }

// cells returns the table cells for the estimated cost change and its confidence interval.
func (c *Change) cells() []string {
	return []string{fmt.Sprintf("%+.3f", c.More), fmt.Sprintf("%+.3f to %+.3f", c.Low, c.High)}
}

// cells returns the table cells for the function's cost increase, confidence interval, share and adjusted p-value.
func (f *Function) cells() []string {
	return append(f.Rose.cells(), f.share(), fmt.Sprintf("%.2g", f.Q))
}

// footnotes returns the sentences that follow the table.
func (a *Attribution) footnotes() (lines []string) {
	if left := len(a.Named) - listMax; left > 0 {
		lines = append(lines, fmt.Sprintf("%d more functions are listed in verdict.json.", left))
	}
	for _, s := range a.Shifted {
		if len(s.From) > 0 {
			lines = append(lines,
				fmt.Sprintf("Not a regression: %.3f moved from %s to %s.", s.Rose, strings.Join(s.From, ", "), s.To))
		}
	}
	for _, r := range a.Renamed {
		lines = append(lines, fmt.Sprintf("Compared as one function: %s, now %s.", r.Was, r.Now))
	}
	return append(lines, fmt.Sprintf("Based on the CPU profiles of %d further blocks (%s) and %d tests; "+
		"up to %.0f %% of the listed functions are expected to be false positives.",
		a.Blocks, a.Phase, a.Tested, 100*FalseDiscoveries))
}

// Table returns the attribution as table cells, with one row for each printed function and one for the total CPU time.
// The third result holds the footnotes. The caller owns the returned slices.
func (a *Attribution) Table() (head []string, rows [][]string, below []string) {
	row := func(name string, c *Change, cells ...string) {
		rows = append(rows, append([]string{name, fmt.Sprintf("%.3f", c.Base), fmt.Sprintf("%.3f", c.Head)}, cells...))
	}
	for _, f := range a.listed() {
		row(f.Name, &f.Rose, append(f.cells(), f.notes())...)
	}
	row("all CPU time", &a.Total, append(a.Total.cells(), "", "", "")...)
	return []string{"function", "base, CPU-s/M", "head", "increase", "interval", "of the rise", "q", "notes"}, rows,
		a.footnotes()
}

// Text renders the attribution for a terminal.
func (a *Attribution) Text() string {
	var b strings.Builder
	b.WriteString(a.Waits.Text())
	fmt.Fprintf(&b, "where: %s\n", a.Headline())
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for i, f := range a.listed() {
		if i == 0 {
			fmt.Fprintf(t, "  CPU-s/M\tinterval\tof rise\tq\tfunction\n")
		}
		fmt.Fprintf(t, "  %s\t%s\n", strings.Join(f.cells(), "\t"), f.Name)
		if notes := f.notes(); notes != "" {
			fmt.Fprintf(t, "\t\t\t\t  %s\n", notes)
		}
	}
	_ = t.Flush() // writing to a buffer cannot fail
	fmt.Fprintf(&b, "  %s\n", strings.Join(a.footnotes(), "\n  "))
	return b.String()
}

// Markdown renders the attribution for a pull request.
func (a *Attribution) Markdown() string {
	var b strings.Builder
	b.WriteString(a.Waits.Markdown())
	fmt.Fprintf(&b, "#### Where\n\n%s.\n\n", escape(a.Headline()))
	for i, f := range a.listed() {
		if i == 0 {
			fmt.Fprintf(&b, "| function | CPU-s per million records | interval | of the rise | q | |\n"+
				"|---|---:|---:|---:|---:|---|\n")
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", f.Name, strings.Join(f.cells(), " | "), escape(f.notes()))
	}
	if len(a.Named) > 0 {
		fmt.Fprintln(&b)
	}
	fmt.Fprintf(&b, "%s\n", escape(strings.Join(a.footnotes(), " ")))
	return b.String()
}

// escape escapes Markdown syntax, so that method names such as (*T).m are not rendered with emphasis.
func escape(s string) string {
	return strings.NewReplacer("*", `\*`, "_", `\_`, "|", `\|`, "<", `\<`).Replace(s)
}
