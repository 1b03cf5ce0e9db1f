package conclusion

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"dyno/bench/gate"
	"dyno/bench/record"
	"dyno/loadgen"
)

const (
	// OutcomeFile holds the LoadOutcome in the directory of a load.
	OutcomeFile = "outcome.json"
	// OutcomeSchema identifies the format version of OutcomeFile.
	OutcomeSchema = "dyno.load.outcome/1"
)

// LoadOutcome holds everything that decides the exit code of `dyno load`.
type LoadOutcome struct {
	Schema    string `json:"schema"`
	Violation string `json:"violation,omitempty"` // see loadgen.Result.Violation
	Problem   string `json:"problem,omitempty"`   // why the run or its verification did not complete
	// Interrupted means that Problem only says that the user ended the run early. The records until then are judged.
	Interrupted bool          `json:"interrupted,omitempty"`
	Limits      []JudgedLimit `json:"limits,omitempty"`
}

// JudgeLoad judges the result of a load against the limits. err is the error that ended the run, or nil.
func JudgeLoad(r *loadgen.Result, limits []Limit, err error) *LoadOutcome {
	o := &LoadOutcome{Schema: OutcomeSchema, Violation: r.Violation(),
		Problem: cmp.Or(r.Detail.Failure, r.Incomplete())}
	if r.Detail.Interrupted {
		err = cmp.Or(err, loadgen.ErrInterrupted)
		o.Interrupted = o.Problem == "" && err.Error() == loadgen.ErrInterrupted.Error() && r.Detail.Confirmed > 0 &&
			r.Detail.Mode != ModeRead
	}
	if err != nil {
		o.Problem = strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	figures := LoadFigures(r)
	for name, ns := range r.Detail.Percentiles {
		title := strings.NewReplacer("e2e_", "end-to-end ", "_", " ").Replace(name)
		figures = append(figures, LoadFigure{Unit: record.Unit{Name: name, Unit: "ns"}, Title: title,
			Value: float64(ns)})
	}
	for _, l := range limits {
		judged := l.judge(figures)
		if why := r.Detail.Stopped; strings.HasPrefix(why, stoppedBy(l)) {
			judged.Met, judged.Found = false, judged.Found+"; the load was stopped, because "+why
		}
		o.Limits = append(o.Limits, judged)
	}
	return o
}

// Missed names each missed limit with its measured value, in one line. It returns "" if all limits were met.
func (o *LoadOutcome) Missed() string {
	var missed []string
	for _, l := range o.Limits {
		if !l.Met {
			missed = append(missed, fmt.Sprintf("%s (%s)", l.Text, l.Found))
		}
	}
	return strings.Join(missed, ", ")
}

// WriteLimits writes one line for each limit.
func (o *LoadOutcome) WriteLimits(w io.Writer) error {
	var text string
	for _, l := range o.Limits {
		text += fmt.Sprintf("\nSLO %s %s (%s)", l.Text, l.Word(), l.Found)
	}
	if text == "" {
		return nil
	}
	_, err := fmt.Fprintln(w, text)
	return err
}

// Word returns "met" or "MISSED".
func (l *JudgedLimit) Word() string {
	if l.Met {
		return "met"
	}
	return "MISSED"
}

// LoadAnswer summarizes a load.
func LoadAnswer(r *loadgen.Result, o *LoadOutcome) Answer {
	a, settings, figures := Answer{}, LoadSettings(r), LoadFigures(r)
	pace := map[string]string{"open": "at " + Grouped(number(settings["rate"])) + " records/s",
		"closed": "in a closed loop", "saturating": "at full speed"}[r.Detail.Mode]
	a.Title = fmt.Sprintf("Load on %.80v %s, acks=%v", settings["topic"], pace, settings["acks"])
	if r.Detail.Mode == ModeRead {
		a.Title = fmt.Sprintf("Read of %.80v", settings["topic"])
	}
	if o.Interrupted {
		a.Text, a.Result = fmt.Sprintf("The run was interrupted. The figures cover its first %v.",
			r.Detail.Window.Round(100*time.Millisecond)), record.Unclear
	} else if o.Problem != "" {
		a.Text, a.Result = fmt.Sprintf("The run did not complete: %.500s", o.Problem), record.Invalid
	}
	a.Figures = []Headline{{Value: Grouped(r.MsgsPerS), Unit: "records/s",
		About: fmt.Sprintf("%s MB/s for %v", Grouped(r.BytesPerS/1e6), r.Detail.Window.Round(10*time.Millisecond))}}
	for _, name := range []string{"response", "e2e"} {
		if p99, ok := FindFigure(figures, name+"_p99"); ok {
			slowest, _ := FindFigure(figures, name+"_max")
			a.Figures = append(a.Figures, Headline{Value: Grouped(p99.Value / 1e6), Unit: "ms",
				About: fmt.Sprintf("%s; max %s", p99.Title, slowest)})
		}
	}
	if missed := o.Missed(); missed != "" {
		a.Judgements = append(a.Judgements, Judgement{record.Failed, "SLO missed", missed})
	} else if len(o.Limits) > 0 && (o.Problem == "" || o.Interrupted) {
		a.Judgements = append(a.Judgements, Judgement{record.OK, "SLO met", "the run stayed within every limit"})
	}
	a.Judgements = append(a.Judgements, o.safety(r))
	for _, text := range r.Detail.Breakdown.Outliers() {
		a.Judgements = append(a.Judgements, Judgement{record.Unclear, "Slow broker", text})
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
	}
	return Judgement{record.OK, "Records safe",
		fmt.Sprintf("all %s acknowledged records were read back once, in order and unchanged",
			Grouped(float64(r.Acked)))}
}

// loadCautions returns the sentences that a reader needs to interpret the figures of a load.
func loadCautions(r *loadgen.Result) (list []string) {
	if r.Saturated != loadgen.BottleneckNone && r.Saturated != "" {
		list = append(list, fmt.Sprintf("The %s was the bottleneck (%s).", r.Saturated, r.Detail.Why))
	}
	for _, note := range r.Detail.Notes {
		list = append(list, sentence(note))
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
	list := &gate.Checklist{Name: "load", Verdict: gate.Pass, Notes: loadCautions(r),
		Text: fmt.Sprintf("%s: %s records/s, %s.", a.Title, a.Figures[0].Value, a.Figures[0].About)}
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
	}
	verdicts := map[string]gate.Verdict{record.OK: gate.Pass, record.Failed: gate.Fail, record.Unclear: gate.Advisory}
	list.Checks = []gate.Check{run, {Name: "verification", Verdict: verdicts[safety.Result], Text: safety.Why}}
	for _, l := range o.Limits {
		check := gate.Check{Name: "SLO " + l.Text, Verdict: gate.Pass, Text: l.Found}
		if !l.Met {
			check.Verdict, list.Verdict = gate.Fail, gate.Fail
		}
		list.Checks = append(list.Checks, check)
	}
	if o.Violation != "" {
		list.Verdict = gate.Fail
	} else if o.Problem != "" && !o.Interrupted {
		list.Verdict = gate.Unmeasurable
	}
	for _, f := range LoadFigures(r) {
		list.Figures = append(list.Figures, [2]string{f.Title, f.String()})
	}
	return list
}
