package conclusion

import (
	"fmt"
	"strings"
	"time"

	"dyno/bench/gate"
	"dyno/bench/record"
	"dyno/loadgen"
)

// Word returns "met" or "MISSED".
func (l *JudgedLimit) Word() string {
	if l.Met {
		return "met"
	}
	return "MISSED"
}

// LoadAnswer summarizes a load.
func LoadAnswer(r *loadgen.Result, o *LoadOutcome) Answer {
	var a Answer
	settings := LoadSettings(r)
	figures := LoadFigures(r)
	pace := map[string]string{"open": "at " + Grouped(number(settings["rate"])) + " records/s",
		"closed": "in a closed loop", "saturating": "at full speed"}[r.Detail.Mode]
	a.Title = fmt.Sprintf("Load on %.80v %s, acks=%v", settings["topic"], pace, settings["acks"])
	switch r.Detail.Mode {
	case ModeRead:
		a.Title = fmt.Sprintf("Read of %.80v", settings["topic"])
	case ModeConsume:
		a.Title = fmt.Sprintf("Consumers on %.80v", settings["topic"])
	}
	verdict := o.Verdict()
	a.Text, a.Result = sentence(fmt.Sprintf("%.600s", verdict.Headline)), verdict.result
	a.Figures = []Headline{{Value: Grouped(r.MsgsPerS), Unit: "records/s",
		About: fmt.Sprintf("%s MB/s for %s", Grouped(r.BytesPerS/1e6),
			Seconds(float64(r.Detail.Window.Round(10*time.Millisecond))))}}
	for _, name := range []string{"response", "e2e"} {
		if p99, ok := FindFigure(figures, name+"_p99"); ok {
			slowest, _ := FindFigure(figures, name+"_max")
			headline := Headline{Value: Grouped(p99.Value / 1e6), Unit: "ms",
				About: fmt.Sprintf("%s; max %s", p99.Title, TimeWord(slowest.Value))}
			if p99.Value >= 1e9 { // as the outage beside it
				headline.Value, headline.Unit, _ = strings.Cut(Seconds(p99.Value), " ")
			}
			a.Figures = append(a.Figures, headline)
		}
	}
	if p := r.Detail.Pauses; p.String() != "" && len(a.Figures) > 1 {
		a.Figures[1].Range = fmt.Sprintf("the generator's own machine paused: p99 %s, max %s",
			Milliseconds(float64(p.P99)), Milliseconds(float64(p.Max)))
	}
	if outage, ok := FindFigure(figures, "outage"); ok {
		about := "no recovery"
		if recovery, ok := FindFigure(figures, "recovery"); ok {
			about = fmt.Sprint("recovered within ", recovery)
		}
		value, unit, _ := strings.Cut(outage.String(), " ")
		if outage.Doubt != "" {
			value = "over " + value
		}
		a.Figures = append(a.Figures, Headline{Value: value, Unit: unit, About: outage.Title + "; " + about})
	}
	if missed := o.Missed(); missed != "" && verdict.ExitCode != exitMissed {
		a.Judgements = append(a.Judgements, Judgement{record.Failed, "SLO missed", missed})
	}
	a.Judgements = append(a.Judgements, o.safety(r))
	for _, text := range r.Detail.Breakdown.Outliers() {
		a.Judgements = append(a.Judgements, Judgement{record.Unclear, "Slow or failed broker", text})
	}
	if text := r.Detail.Breakdown.Unloaded(); text != "" {
		a.Judgements = append(a.Judgements, Judgement{record.Unclear, "Broker without load", text})
	}
	a.Detail = strings.Join(loadCautions(r), " ")
	return a
}

// safety judges whether the records of a load were read back intact.
func (o *LoadOutcome) safety(r *loadgen.Result) Judgement {
	switch v := r.Detail.Verification; {
	case o.Violation != "":
		return Judgement{record.Failed, "Records not safe", o.Violation}
	case v == nil:
		return Judgement{record.Unclear, "Records not checked", "the run did not verify its records"}
	case v.Unchecked > 0:
		return Judgement{record.Unclear, "Records not all checked", r.Incomplete()}
	case r.Detail.Mode == ModeRead:
		return Judgement{record.OK, "Records intact", "no record that was read is corrupted"}
	case r.Detail.Pipeline != nil && v.Lost == 0:
		return Judgement{record.OK, "Records arrived", fmt.Sprintf("no acknowledged record is missing from topic "+
			"%.80s; %d duplicated and %d reordered", r.Detail.Pipeline.Topic, v.Duplicated, v.Reordered)}
	case v.Lost+v.Duplicated+v.Reordered > 0:
		return Judgement{record.Unclear, "Records not safe", fmt.Sprintf(
			"%d lost, %d duplicated and %d reordered, which this acks level allows", v.Lost, v.Duplicated, v.Reordered)}
	case v.Keys > 0:
		return Judgement{record.OK, "Records safe",
			fmt.Sprintf("each of %s keys has its last value", Grouped(float64(v.Keys)))}
	case r.Detail.Transactions != nil:
		return Judgement{record.OK, "Records safe", fmt.Sprintf("the %s records of the committed transactions were "+
			"read back once, in order and unchanged, and no aborted record was", Grouped(float64(v.Read)))}
	}
	return Judgement{record.OK, "Records safe",
		fmt.Sprintf("all %s acknowledged records were read back once, in order and unchanged",
			Grouped(float64(r.Acked)))}
}

// loadCautions returns the sentences that a reader needs to interpret the figures of a load.
func loadCautions(r *loadgen.Result) (list []string) {
	if r.Saturated != loadgen.BottleneckNone && r.Saturated != "" {
		verb := "was"
		if r.Saturated == loadgen.BottleneckConsumers {
			verb = "were"
		}
		list = append(list, fmt.Sprintf("The %s %s the bottleneck (%s).", r.Saturated, verb, r.Detail.Why))
	}
	for _, note := range r.Detail.Notes {
		list = append(list, sentence(note))
	}
	if text := r.Detail.Pauses.String(); text != "" {
		list = append(list, sentence(text))
	}
	if r.Steady != nil && !*r.Steady {
		list = append(list, "The load was not steady, so the figures of the whole window mix different phases.")
	}
	if n := r.Detail.Censored; n > 0 {
		list = append(list, fmt.Sprintf(
			"%d records were due but never acknowledged, so their response times are lower bounds.", n))
	}
	if c := r.Detail.Consumption; c != nil && c.Backlog != nil && !c.Backlog.Drained {
		list = append(list, "The run ended before the consumers had drained the backlog.")
	}
	return list
}

// sentence turns a statement that begins with an ASCII letter into a sentence.
func sentence(text string) string {
	first := min(len(text), 1)
	return strings.ToUpper(text[:first]) + text[first:] + "."
}

// LoadChecklist converts a load to the form from which junit.xml and summary.md are rendered.
func LoadChecklist(r *loadgen.Result, o *LoadOutcome) *gate.Checklist {
	a, safety := LoadAnswer(r, o), o.safety(r)
	list := &gate.Checklist{Name: "load", Verdict: o.Verdict().gate, Notes: loadCautions(r),
		Text: fmt.Sprintf("%s: %s records/s, %s. %s", a.Title, a.Figures[0].Value, a.Figures[0].About, a.Text)}
	if c := r.Detail.Cluster; c != nil {
		list.Notes = append(list.Notes, fmt.Sprintf("Cluster %s.", c))
	}
	for _, text := range append(r.Detail.Breakdown.Outliers(), r.Detail.Breakdown.Unloaded()) {
		if text != "" {
			list.Notes = append(list.Notes, sentence(text))
		}
	}
	run := gate.Check{Name: "run", Verdict: gate.Pass, Text: "the run completed"}
	if o.Interrupted {
		run.Verdict, run.Text = gate.Advisory, a.Text
	} else if o.Problem != "" {
		run.Verdict, run.Text = gate.Unmeasurable, o.Problem
	} else if o.Rejected {
		run.Verdict, run.Text = gate.Fail, strings.Join(o.Shortfalls, "; ")
	}
	verdicts := map[string]gate.Verdict{record.OK: gate.Pass, record.Failed: gate.Fail, record.Unclear: gate.Advisory}
	list.Checks = []gate.Check{run, {Name: "verification", Verdict: verdicts[safety.Result], Text: safety.Why}}
	for _, l := range o.Limits {
		check := gate.Check{Name: "SLO " + l.Text, Verdict: gate.Pass, Text: l.Found}
		if !l.Met {
			check.Verdict = gate.Fail
		}
		list.Checks = append(list.Checks, check)
	}
	for _, f := range LoadFigures(r) {
		list.Figures = append(list.Figures, [2]string{f.Title, f.String()})
	}
	return list
}
