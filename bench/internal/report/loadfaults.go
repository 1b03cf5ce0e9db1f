package report

import (
	"fmt"
	"time"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
)

// faults shows the effect of each command, and the output of the commands that printed any.
func (l *loadDir) faults() section {
	s := section{ID: "faults", Title: "Faults", Words: []string{"The outage is the longest time for which a " +
		"partition acknowledged nothing while a record was waiting. The load has recovered once no record fails, and " +
		"the p99 of the response and end-to-end times is at most twice its value before the command, plus 50 ms."}}
	t := draw.Table{Head: []string{"fault", "at", "outage", "p99 before", "p99 during", "recovery", "lost",
		"duplicated"}}
	commands := draw.Table{Title: "Commands", Head: []string{"fault", "took", "result", "command"}, Words: 3}
	outputs := draw.Table{Title: "The end of each output", Head: []string{"fault", "output"}, Words: 1}
	or := func(d *time.Duration, format func(float64) string) string {
		if d == nil {
			return "-"
		}
		return format(float64(*d))
	}
	count := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return whole(*n)
	}
	for i, f := range l.Detail.Faults {
		name, result, recovery := fmt.Sprint("fault ", i+1), "succeeded", or(f.Recovery, conclusion.Seconds)
		switch {
		case !f.Ran:
			result = "did not run"
		case f.Failure != "":
			result = "FAILED"
		}
		if f.Ran && f.Recovery == nil {
			recovery = "not recovered"
		}
		if f.Undo {
			name = "undo"
		} else {
			t.Rows = append(t.Rows, []string{name, clock(f.At.Seconds()), or(f.Outage, conclusion.Seconds),
				or(f.Before, conclusion.Milliseconds), or(f.During, conclusion.Milliseconds), recovery, count(f.Lost),
				count(f.Duplicated)})
		}
		commands.Rows = append(commands.Rows, []string{name, conclusion.Seconds(float64(f.Took)), result,
			clip(f.Command)})
		if output := []rune(conclusion.Join(f.Output, f.Failure)); len(output) > 0 {
			outputs.Rows = append(outputs.Rows, []string{name, string(output[max(0, len(output)-300):])})
		}
	}
	s.table(t)
	s.table(commands)
	s.table(outputs)
	return s
}

// markers returns a marker for each command that ran. It reaches to the recovery, or else to the given end.
func (l *loadDir) markers(end float64) (list []draw.Marker) {
	for i, f := range l.Detail.Faults {
		m := draw.Marker{Label: fmt.Sprint("fault ", i+1), From: f.At.Seconds(), To: end}
		if f.Undo {
			m.Label, m.To = "undo", m.From
		} else if f.Recovery != nil {
			m.To = (f.At + *f.Recovery).Seconds()
		}
		if f.Ran {
			list = append(list, m)
		}
	}
	return list
}
