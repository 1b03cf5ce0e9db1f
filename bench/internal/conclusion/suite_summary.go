package conclusion

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// summaryColumns lists the quantities that the summary of a benchmark suite has for each load.
var summaryColumns = ColumnsOf("throughput", "response_p50", "response_p99", "response_p999", ValueUsed)

const (
	summaryLegend   = "At full load, records also queue in the client. The share of the cores includes the client."
	summaryNotesMax = 2
	// FellBehind is a part of the caution that explains inflated response times. The summary never omits that caution.
	FellBehind = "fell behind the schedule"
)

// WriteSummary prints the summary of a benchmark suite, which fits one screen. The report has all other measurements.
func WriteSummary(w io.Writer, run *record.Run, cautions []string) error {
	a := AnswerOf(run, nil, nil)
	fmt.Fprintf(w, "\n%s\n\n", a.Title)
	if err := WriteRows(w, 3, tabwriter.AlignRight, loadRows(run)); err != nil {
		return err
	}
	fmt.Fprintln(w)
	WriteWrapped(w, "", "Medians of "+count(run.Config["repetitions"], "repetition")+". "+summaryLegend)
	if text := floorText(run); text != "" {
		WriteWrapped(w, "", text)
	}
	if limits := DiskLimitsOf(run); !limits.IsZero() {
		WriteWrapped(w, "", DiskText(limits))
	}
	for i, j := range a.Judgements {
		if i == 0 || j.Result != record.OK { // The first judgement is the verification of the records.
			WriteWrapped(w, "", j.Title+": "+j.Why)
		}
	}
	var omitted int
	for i, note := range slices.Concat(Uncounted(run), cautions) {
		if i < summaryNotesMax || strings.Contains(note, FellBehind) {
			WriteWrapped(w, "", "note: "+note)
		} else {
			omitted++
		}
	}
	if omitted > 0 {
		fmt.Fprintf(w, "The report has %s.\n", count(omitted, "more note"))
	}
	return nil
}

// loadRows returns a header, and a row for each load of a benchmark suite in the order of their rates.
func loadRows(run *record.Run) [][]string {
	rows := [][]string{{""}}
	for _, c := range summaryColumns {
		rows[0] = append(rows[0], c.Label)
	}
	for _, name := range []string{ArmLight, ArmHalf, ArmSaturate} {
		arm := run.Arm(name)
		if arm == nil {
			continue
		}
		row := []string{ArmTitle(name)}
		for _, c := range summaryColumns {
			text := c.Middle(arm)
			if rates := arm.Values(c.Name); c.Name == "throughput" && len(rates) > 0 {
				text = Grouped(stats.Median(rates))
			}
			row = append(row, text)
		}
		rows = append(rows, row)
	}
	return rows
}

// loadText names a load of a benchmark suite, with its rate if that is fixed, and with its share of the cores.
func loadText(run *record.Run, name string) string {
	text, arm := "at "+ArmTitle(name), run.Arm(name)
	if arm == nil {
		return text
	}
	if rates := arm.Values("throughput"); len(rates) > 0 && name != ArmSaturate {
		text += ", " + Grouped(stats.Median(rates)) + " records/s"
	}
	if used := arm.Values(ValueUsed); len(used) > 0 {
		text += fmt.Sprintf(", on %.0f %% of the cores", 100*stats.Median(used))
	}
	return text
}
