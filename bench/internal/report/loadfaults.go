package report

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/loadgen"
)

// faults shows the effect of each command, and the output of the commands that printed any.
func (l *loadDir) faults() section {
	s := section{ID: "faults", Title: "Faults", Words: []string{"The clients' outage is the longest time for which " +
		"a partition acknowledged nothing while a record was waiting. The outage omits the time in which the " +
		"partition had a new leader that the client had not tried yet. The load has recovered once no record fails, " +
		"and the p99 of the response and end-to-end times is at most twice its value before the command, plus 50 ms."}}
	t := draw.Table{Head: []string{"fault", "at", "outage", "for clients", "all in sync", "p99 before", "p99 during",
		"recovery", "lost", "duplicated"}}
	commands := draw.Table{Title: "Commands", Head: []string{"fault", "took", "result", "command"}, Words: 3}
	outputs := draw.Table{Title: "The end of each output", Head: []string{"fault", "output"}, Words: 1}
	count := func(n *int64) string {
		if n == nil {
			return "-"
		}
		return whole(*n)
	}
	for i, f := range l.Detail.Faults {
		name := fmt.Sprint("fault ", i+1)
		result := "succeeded"
		recovery := timeCell(f.Recovery, conclusion.Seconds)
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
			t.Rows = append(t.Rows, []string{name, clock(f.At.Seconds()), outageCell(f.Outage, f.OutageCutOff),
				outageCell(f.ClientOutage, f.ClientOutageCutOff), timeCell(f.InSync, conclusion.Seconds),
				timeCell(f.Before, conclusion.TimeWord), timeCell(f.During, conclusion.TimeWord),
				recovery, count(f.Lost), count(f.Duplicated)})
		}
		for _, remark := range f.Remarks() {
			s.Words = append(s.Words, fmt.Sprintf("In %s, %s.", name, clip(remark)))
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

func timeCell(d *time.Duration, format func(float64) string) string {
	if d == nil {
		return "-"
	}
	return format(float64(*d))
}

func outageCell(d *time.Duration, cutOff bool) string {
	if cutOff {
		return "over " + timeCell(d, conclusion.Seconds)
	}
	return timeCell(d, conclusion.Seconds)
}

// brokersDrawnMax limits the lines in the chart of the leaders.
const brokersDrawnMax = 8

// replicaPanels draws the partitions that were not in sync, and the partitions that each broker led, until the given
// end in seconds.
func (l *loadDir) replicaPanels(end float64) []draw.Plot {
	steps := l.Detail.Replicas
	if len(steps) == 0 {
		return nil
	}
	var unsafe, leaders draw.Plot
	unsafe.Series = []draw.Series{{Name: "partitions", Line: true,
		Points: stairs(steps, end, func(s loadgen.ReplicaStep) int { return s.Unsafe })}}
	led := map[int32]int{}
	for _, step := range steps {
		maps.Copy(led, step.Leaders)
	}
	brokers := slices.Sorted(maps.Keys(led))
	for i, broker := range brokers[:min(len(brokers), brokersDrawnMax)] {
		leaders.Series = append(leaders.Series, draw.Series{Name: fmt.Sprint("broker ", broker), Hue: i, Line: true,
			Points: stairs(steps, end, func(s loadgen.ReplicaStep) int { return s.Leaders[broker] })})
	}
	title := "Partitions that each broker leads"
	if len(brokers) > brokersDrawnMax {
		title = fmt.Sprintf("Partitions that the first %d brokers lead", brokersDrawnMax)
	}
	unsafe.Fit("", nil, "Partitions with a replica that is not in sync", countAxis)
	leaders.Fit("", nil, title, countAxis)
	return []draw.Plot{unsafe, leaders}
}

// stairs returns the corners of a count that keeps its value from one step to the next.
func stairs(steps []loadgen.ReplicaStep, end float64, count func(loadgen.ReplicaStep) int) (points []draw.Point) {
	last := count(steps[0])
	points = append(points, draw.Point{Y: float64(last)})
	for _, step := range steps {
		if n := count(step); n != last {
			at := min(float64(step.At)/1e9, end)
			points = append(points, draw.Point{X: at, Y: float64(last)}, draw.Point{X: at, Y: float64(n)})
			last = n
		}
	}
	return append(points, draw.Point{X: end, Y: float64(last)})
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
