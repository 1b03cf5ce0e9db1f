package attribute

import (
	"fmt"
	"strings"
	"text/tabwriter"
)

// Cause names the wait that most likely caused a regression, such as "dyno/wal.flush sleeps". It returns "" if w is nil
// or has no likely cause.
func (w *Waits) Cause() string {
	if w == nil || len(w.Named) == 0 || w.Named[0].Doubt != "" {
		return ""
	}
	return w.Named[0].Function + " " + string(w.Named[0].Kind)
}

// Headline returns a one-sentence summary.
func (w *Waits) Headline() string {
	switch {
	case w.Cause() != "":
		return w.Cause()
	case len(w.Named) > 0:
		return "some waits grew, but none is a clear cause"
	case len(w.Missing) == len(Sources):
		return "the waits could not be compared"
	}
	return "no wait grew by more than noise"
}

// Table returns the table cells of the printed waits, and the footnotes.
func (w *Waits) Table() (head []string, rows [][]string, below []string) {
	for _, x := range w.Named[:min(len(w.Named), listMax)] {
		how := string(x.Kind)
		if x.From != "" {
			how += "; from " + x.From
		}
		if x.Doubt != "" {
			how += "; " + x.Doubt
		}
		rows = append(rows, []string{x.Function, fmt.Sprintf("%.1f", x.Base), fmt.Sprintf("%.1f", x.Head), how})
	}
	if left := len(w.Named) - listMax; left > 0 {
		below = append(below, fmt.Sprintf("%d more waits are listed in verdict.json.", left))
	}
	below = append(below, "Waits are in ms per second and broker, summed over all goroutines ("+w.Phase+").")
	return []string{"function", "base, ms/s", "head", "wait"}, rows, append(below, w.Missing...)
}

// Text renders the waits for a terminal. It returns "" if w is nil.
func (w *Waits) Text() string {
	if w == nil {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "wait: %s\n", w.Headline())
	head, rows, below := w.Table()
	t := tabwriter.NewWriter(&b, 0, 0, 2, ' ', 0)
	for i, row := range rows {
		if i == 0 {
			fmt.Fprintf(t, "  %s\t%s\t%s\n", head[1], head[2], head[0])
		}
		fmt.Fprintf(t, "  %s\t%s\t%s\n\t\t  %s\n", row[1], row[2], row[0], row[3])
	}
	_ = t.Flush() // writing to a buffer cannot fail
	fmt.Fprintf(&b, "  %s\n", strings.Join(below, "\n  "))
	return b.String()
}

// Markdown renders the waits for a pull request. It returns "" if w is nil.
func (w *Waits) Markdown() string {
	if w == nil {
		return ""
	}
	var b strings.Builder
	fmt.Fprintf(&b, "#### Waits\n\n%s.\n", escape(w.Headline()))
	head, rows, below := w.Table()
	for i, row := range rows {
		if i == 0 {
			fmt.Fprintf(&b, "\n| %s |\n|---|---:|---:|---|\n", strings.Join(head, " | "))
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s | %s |\n", row[0], row[1], row[2], escape(row[3]))
	}
	fmt.Fprintf(&b, "\n%s\n\n", escape(strings.Join(below, " ")))
	return b.String()
}
