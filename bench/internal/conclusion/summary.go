package conclusion

import (
	"fmt"
	"slices"
	"strings"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// Answer is the summary at the top of a benchmark report.
type Answer struct {
	Title   string // names the measurement
	Text    string // one-sentence conclusion; empty if the Figures field says enough
	Detail  string // further explanation, shown below the figures
	Result  string // outcome that Text describes: record.OK, Failed, Unclear or Invalid
	Figures []Headline
	// Judgements assess separate aspects of the result, such as whether any records were lost and whether the speed is
	// comparable with other runs.
	Judgements []Judgement
}

// Headline is one of the key numbers shown at the top of a benchmark report.
type Headline struct {
	Value, Unit string
	About       string // describes the measured quantity
	Range       string // the range or confidence interval of Value
	Change      string // the change since the last run; empty if there is no earlier run
	Result      string // a record status such as record.OK; empty if the figure is not judged
}

// Judgement is the assessment of one aspect of a result, with its reason.
type Judgement struct{ Result, Title, Why string }

// AnswerOf summarizes a run. If the run compares two commits, v is its verdict. The argument last is an earlier run
// with the same settings on the same machine. Either argument may be nil.
func AnswerOf(run *record.Run, v *Verdict, last *record.Run) Answer {
	switch {
	case run.Kind == record.KindSuite:
		return suiteAnswer(run, last)
	case v != nil:
		return comparisonAnswer(run, v)
	}
	return experimentAnswer(run)
}

// Brief is one row in a list of benchmark results. Rate and P99 are set for a benchmark suite. Worse is set for a
// comparison of two commits, and is the percentage by which the head commit is worse than the base commit.
type Brief struct {
	Result, Verdict        string // Result is a record status; Verdict is the text shown for it
	Rate, P99, Worse, Text string
}

// BriefOf returns a run's row in the list of results. v is the run's verdict if the run compares two commits, and nil
// otherwise.
func BriefOf(run *record.Run, v *Verdict) Brief {
	a := AnswerOf(run, v, nil)
	b := Brief{Text: a.Text, Result: run.Verdict.Result, Verdict: run.Verdict.Result}
	if run.Kind == record.KindSuite {
		b.Rate, b.P99 = a.Figures[0].Value, a.Figures[1].Value+" ms"
		b.Text = a.Title
	}
	if v != nil {
		b.Worse = worseBy(v)
	}
	for _, j := range a.Judgements {
		if run.Kind == record.KindSuite && b.Result == record.OK && j.Result != record.OK {
			b.Result, b.Verdict = j.Result, strings.ToLower(j.Title)
		}
	}
	return b
}

// suiteAnswer summarizes a benchmark suite by its throughput at full load and its p99 at the fixed rates.
func suiteAnswer(run, last *record.Run) Answer {
	a := Answer{Title: "Benchmark of dyno: " + settingsOf(run), Result: run.Verdict.Result}
	p99 := func(arm string) Headline {
		return headline(run, last, arm, "response_p99", "ms p99",
			loadText(run, arm)+": 99 of 100 records are acknowledged within this time")
	}
	a.Figures = []Headline{headline(run, last, ArmSaturate, "throughput", "records/s",
		loadText(run, ArmSaturate)+": the maximum rate that the brokers accept"), p99(ArmHalf)}
	if run.Arm(ArmLight) != nil {
		a.Figures = append(a.Figures, p99(ArmLight))
	}
	speed := speedOf(run)
	if speed.Result != record.OK {
		for i := range a.Figures {
			a.Figures[i].Result = record.Unclear
		}
	}
	if speed.Result == record.OK && last == nil {
		speed.Title = "No earlier run to compare with"
		speed.Why = "later runs with the same settings on this machine can be compared with this one: " +
			strings.TrimSuffix(speed.Why, comparable)
	}
	a.Judgements = []Judgement{safetyOf(run), speed}
	if AimsAtSteadyState(run) {
		addSteadyState(&a, run, last)
	}
	return a
}

// settingsOf describes the main settings of a benchmark suite.
func settingsOf(run *record.Run) string {
	size := fmt.Sprint(run.Config["record_bytes"], " bytes")
	if n := number(run.Config["record_bytes"]); n > 0 {
		size = ByteWord(int64(n))
	}
	return fmt.Sprintf("%s, records of %s, %s, acks=%v", count(run.Config["nodes"], "broker"), size,
		count(run.Config["partitions"], "partition"), run.Config["acks"])
}

// number converts a configuration value to a float64. Values decoded from JSON are float64 already. It returns 0 for a
// value that is not a number.
func number(v any) float64 {
	switch v := v.(type) {
	case int:
		return float64(v)
	case int64:
		return float64(v)
	case float64:
		return v
	}
	return 0
}

func count(v any, what string) string {
	if number(v) == 1 {
		return "1 " + what
	}
	return fmt.Sprint(v, " ", what, "s")
}

func headline(run, last *record.Run, arm, measure, unit, about string) Headline {
	h := Headline{Value: "-", Unit: unit, About: about}
	a := run.Arm(arm)
	if a == nil || len(a.Values(measure)) == 0 {
		h.Range, h.Result = "not measured: no valid repetition", record.Invalid
		return h
	}
	vs := a.Values(measure)
	u, _ := run.Unit(measure)
	scale := ScaleOf(u)
	h.Value = Grouped(scale * stats.Median(vs))
	if len(vs) > 1 {
		h.Range = fmt.Sprintf("median of %d repetitions, %s to %s", len(vs), Grouped(scale*slices.Min(vs)),
			Grouped(scale*slices.Max(vs)))
	}
	if last != nil {
		for _, c := range changesOf(run, last) {
			if c.arm == arm && c.measure == measure {
				h.Change = c.describe("the last run")
			}
		}
	}
	return h
}

// Grouped formats v with thousands separators and no decimals. Values below 100 get three significant digits.
func Grouped(v float64) string {
	text := fmt.Sprintf("%.0f", v)
	if v < 100 {
		return fmt.Sprintf("%.3g", v)
	}
	for at := len(text) - 3; at > 0; at -= 3 {
		text = text[:at] + "," + text[at:]
	}
	return text
}

// safetyOf judges whether all acknowledged records were read back intact.
func safetyOf(run *record.Run) Judgement {
	acked := 0.0
	unchecked := 0.0
	missed := 0
	wrong := map[string]float64{}
	var where []string
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			if rep.Status == record.Failed {
				return Judgement{record.Failed, "Records not safe",
					fmt.Sprintf("%s, repetition %d: %s", ArmTitle(arm.Name), rep.Number, rep.Problem)}
			}
			if !Has(rep.Values, "lost") {
				if rep.Values["acked"] > 0 {
					missed++
				}
				continue
			}
			acked, unchecked = acked+rep.Values["acked"], unchecked+rep.Values[ValueUnchecked]
			for _, name := range harms {
				wrong[name] += rep.Values[name]
				if rep.Values[name] > 0 && !slices.Contains(where, arm.Name) {
					where = append(where, arm.Name)
				}
			}
		}
	}
	var found []string
	for _, name := range harms {
		if wrong[name] > 0 {
			found = append(found, Grouped(wrong[name])+" "+name)
		}
	}
	switch {
	case acked == 0:
		return Judgement{record.Unclear, "Records not checked", "no repetition read its records back"}
	case len(found) > 0 && run.Kind == record.KindSuite:
		return Judgement{record.Failed, "Records not safe",
			fmt.Sprintf("%s of %s acknowledged records", strings.Join(found, ", "), Grouped(acked))}
	case len(found) > 0: // Faults without a failure mean that the configuration tolerates loss.
		return Judgement{record.Unclear, "Records not safe in every configuration",
			fmt.Sprintf("%s of %s acknowledged records, with %s", strings.Join(found, ", "), Grouped(acked),
				strings.Join(where, ", "))}
	case unchecked > 0:
		return Judgement{record.Unclear, "Records not all checked", UncheckedText(unchecked, acked)}
	}
	j := Judgement{record.OK, "Records safe",
		fmt.Sprintf("all %s acknowledged records were read back once, in order and unchanged", Grouped(acked))}
	if missed > 0 {
		j.Why += fmt.Sprintf("; %d repetitions were not checked", missed)
	}
	return j
}

// UncheckedText describes a verification that found no fault but did not see every record.
func UncheckedText(unchecked, acked float64) string {
	return fmt.Sprintf("retention deleted %s of %s acknowledged records before the consumer read them; "+
		"the other records were read once, in order and unchanged", Grouped(unchecked), Grouped(acked))
}

// harms names the counters of records that failed verification.
var harms = []string{"lost", "duplicated", "reordered", "corrupted"}

// The constant disturbed is a fraction of the CPU time. If other processes used more than this fraction, a measurement
// is too distorted to compare. The lab uses the same threshold to decide that a machine is busy.
const disturbed = 0.15

// These names identify shares of the machine's CPU time during a measurement window.
const (
	ValueUsed   = "used_cpu"
	ValueOther  = "other_cpu"
	ValueStolen = "stolen_cpu"
)

// speedOf judges whether the run's speed can be compared with the speed of other runs.
func speedOf(run *record.Run) Judgement {
	j := Judgement{Result: record.Unclear, Title: "Speed not comparable"}
	const again = ". Repeat the run on an idle machine"
	if lost := Uncounted(run); run.Verdict.Result == record.Invalid && len(lost) > 0 {
		j.Why = "too few repetitions are valid. " + lost[0]
		return j
	}
	hit, windows, most := disturbances(run)
	if hit > windows/hitShare {
		j.Why = fmt.Sprintf("other work took up to %.0f %% of the CPU in %d of %d repetitions",
			100*most, hit, windows) + again
		return j
	}
	if stolen := run.Environment.StealShare(); stolen > disturbed {
		j.Why = fmt.Sprintf("the hypervisor took %.0f %% of the CPU", 100*stolen) + again
		return j
	}
	taken := "no other work took CPU time"
	if hit > 0 {
		taken = fmt.Sprintf("other work took CPU time in only %d of %d repetitions", hit, windows)
	} else if most = max(most, run.Environment.StealShare()); most >= 0.01 {
		taken = fmt.Sprintf("other work took at most %.0f %% of the CPU", 100*most)
	}
	return Judgement{record.OK, "Speed comparable",
		taken + comparable}
}

const comparable = ", so compare it with other runs with the same settings on this machine. " +
	"A difference within the range of the repetitions is noise"

// A run's speed is not comparable if other processes disturbed more than 1/hitShare of its repetitions. The median
// tolerates up to that many outliers.
const hitShare = 40

// disturbances counts the repetitions during which other work took too much CPU time. It also returns the largest share
// that other work took. If a result did not record these shares, disturbances instead counts the result's warnings that
// a repetition started on a busy machine.
func disturbances(run *record.Run) (hit, windows int, most float64) {
	told := false
	for _, arm := range run.Arms {
		if arm.Name == ArmLight { // This load leaves CPU time for other work.
			continue
		}
		for _, rep := range arm.Repetitions {
			windows++
			told = told || Has(rep.Values, ValueOther)
			taken := rep.Values[ValueOther] + rep.Values[ValueStolen]
			most = max(most, taken)
			if taken > disturbed {
				hit++
			}
		}
	}
	for _, note := range run.Notes {
		var percent float64
		note = strings.Replace(note, "uses", "used", 1)
		_, err := fmt.Sscanf(note, "other work used %f %% of the CPU before", &percent)
		if err == nil && !told {
			hit, most = hit+1, max(most, percent/100)
		}
	}
	return hit, windows, most
}

// Uncounted lists the invalid and failed repetitions, each with its reason.
func Uncounted(run *record.Run) (list []string) {
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			if rep.Status != record.OK {
				list = append(list, fmt.Sprintf("%s, repetition %d: %s: %s",
					ArmTitle(arm.Name), rep.Number, rep.Status, rep.Problem))
			}
		}
	}
	return list
}
