package loadgen

import (
	"fmt"
	"io"
	"strings"
	"time"

	"dyno/internal/textfile"
)

// writeFaults writes the table of the faults, its remarks, and the output of each command that has failed.
func writeFaults(w io.Writer, list []FaultResult) {
	if len(list) > 0 {
		fmt.Fprintln(w, "\nfault at\toutage\tfor clients\tin sync\tp99 before\tp99 during\trecovery\t"+
			"lost\tduplicated\tcommand")
	}
	for _, f := range list {
		fmt.Fprintln(w, strings.Join(faultRow(f), "\t"))
	}
	for _, f := range list {
		for _, remark := range f.Remarks() {
			fmt.Fprintf(w, "At %s, %s.\n", faultTime(f), textfile.PrintableLine(remark))
		}
	}
	for _, f := range list {
		if f.Failure == "" {
			continue
		}
		fmt.Fprintf(w, "The command %.100q FAILED: %s\n", f.Command, textfile.PrintableLine(f.Failure))
		lines := strings.FieldsFunc(f.Output, func(r rune) bool { return r == '\n' })
		for _, line := range lines[max(0, len(lines)-5):] {
			fmt.Fprintf(w, "  | %.200s\n", textfile.PrintableLine(line))
		}
	}
}

func faultTime(f FaultResult) string {
	switch {
	case f.Undo:
		return "undo"
	case f.AfterSync && !f.Ran:
		return "in sync"
	}
	return fmt.Sprintf("%g s", float64(f.At.Milliseconds())/1e3)
}

func faultRow(f FaultResult) []string {
	seconds := func(d *time.Duration, cutOff bool) string {
		switch {
		case d == nil:
			return "-"
		case cutOff:
			return fmt.Sprintf("over %.3f s", d.Seconds())
		}
		return fmt.Sprintf("%.3f s", d.Seconds())
	}
	latency := func(d *time.Duration) string {
		if d == nil {
			return "-"
		}
		if *d >= time.Second {
			return seconds(d, false)
		}
		return ms(int64(*d))
	}
	count := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return fmt.Sprint(*n)
	}
	recovery := seconds(f.Recovery, false)
	switch {
	case f.Undo:
	case !f.Ran:
		recovery = "did not run"
	case f.Recovery == nil:
		recovery = "NOT recovered"
	}
	return []string{faultTime(f), seconds(f.Outage, f.OutageCutOff), seconds(f.ClientOutage, f.ClientOutageCutOff),
		seconds(f.InSync, false), latency(f.Before), latency(f.During), recovery, count(f.Lost), count(f.Duplicated),
		fmt.Sprintf("%.100s", textfile.PrintableLine(f.Command))}
}
