package compare

import (
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// print writes the human-readable result. The last line is the verdict.
func (c *session) print(run *record.Run, v *conclusion.Verdict, dir, report string) error {
	w := c.lab.Opt.Out
	compared := fmt.Sprintf("base %s\nhead %s", c.base.Short(), c.head.Short())
	if c.clusters != nil {
		compared = fmt.Sprintf("A: %s\nB: %s\n%s", c.clusters.A, c.clusters.B, strings.Join(v.Conditions(), "\n"))
	}
	fmt.Fprintf(w, "\n%s\n%s\n%d blocks of four runs, %d more discarded and run again; seed %d\n\n",
		run.ID, compared, v.Blocks, v.Redone, v.Seed)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(t, v.Named("metric\tbase\thead\tchange\tdetectable\t\t\n"))
	for _, col := range c.measures.Columns() {
		base := col.Middle(run.Arm(v.Named("base")))
		head := col.Middle(run.Arm(v.Named("head")))
		if base == "-" && head == "-" {
			continue
		}
		fmt.Fprintf(t, "%s\t%s\t%s\t%s\t\n", col.Label, base, head, findingText(v, col.Name))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if v.Decision != nil && v.Decision.Tails != nil {
		fmt.Fprintln(w, "\ntails:", v.Decision.Tails.Text(""))
	}
	if err := conclusion.WriteDisks(w, run); err != nil {
		return err
	}
	c.explain(w, v)
	if v.Attribution != nil {
		fmt.Fprint(w, v.Attribution.Text())
	}
	for _, note := range run.Notes {
		conclusion.WriteWrapped(w, "", "note: "+note)
	}
	_, err := fmt.Fprintf(w, "result: %s (benchstat -col /arm %s)\nreport: %s\n%s: %s\n", dir,
		filepath.Join(dir, record.BenchFile), report, v.Verdict, v.Text)
	return err
}

// findingText returns the table cells that show the verdict on a metric. The cells are empty if the metric is only
// informational.
func findingText(v *conclusion.Verdict, name string) string {
	f, by, ok := v.Found(name)
	if !ok {
		return "\t\t"
	}
	word := conclusion.FindingWord(f)
	switch word {
	case conclusion.WordWorse:
		word = "WORSE"
	case conclusion.WordBounded:
		word = "within " + conclusion.LimitText(by, by.Bound)
	}
	return fmt.Sprintf("%s\t%+.1f %%\t%s", conclusion.IntervalText(f, by), 100*conclusion.Relative(by, f.Detectable),
		word)
}

// explain prints the legend of the table and the probabilities that the verdict is wrong.
func (c *session) explain(w io.Writer, v *conclusion.Verdict) {
	if v.Decision == nil || v.Decision.Look == 0 {
		return
	}
	rule, subject := v.Decision.Rule, "commit"
	if c.clusters != nil {
		subject = c.clusters.Kind()
	}
	fmt.Fprintf(w, v.Named(
		"\nbase and head are medians. change: an interval from up to %d blocks that contains the true change from\n"+
			"base to head with %.0f %% confidence.\n"+
			"detectable: the smallest change that 95 of 100 such comparisons detect. Rows without a change are "+
			"informational.\n"+
			"By design, two identical %ss look worse in at most %.1f %% of comparisons, before the confirmation;\n"+
			"any %s that is worse by its bound passes in at most %.1f %%.\n"),
		v.Decision.Look, 100*rule.PassConfidence, subject, 100*rule.Alpha, subject, 100*v.Decision.FalsePass)
	if slices.ContainsFunc(c.measures.Columns(), func(col conclusion.Column) bool {
		return strings.HasSuffix(col.Label, "CPU-s/M")
	}) {
		fmt.Fprintln(w, "CPU-s/M: CPU-seconds per million records.")
	}
	if c.toolchain != "" && rule.Confirm > 0 && len(v.Decision.Findings) > 0 {
		fmt.Fprintf(w, "Findings are confirmed on the same machine with relinked programs, so effects specific to "+
			"this machine are not ruled out.\n")
	}
}
