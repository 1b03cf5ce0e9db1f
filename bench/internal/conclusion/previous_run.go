package conclusion

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"math"
	"slices"

	"dyno/bench/record"
	"dyno/bench/stats"
)

// change is the difference in one measured quantity between a run and an earlier run.
type change struct {
	arm, measure string
	now, then    string  // formatted medians of this run and of the earlier run
	ratio        float64 // now/then; 0 if the medians cannot be compared
	word         string
}

// describe formats the change. Its argument is the name of the earlier run.
func (c change) describe(then string) string {
	if c.ratio == 0 {
		return fmt.Sprintf("%s in %s, %s", c.then, then, c.word)
	}
	return fmt.Sprintf("%+.1f %% vs. %s: %s", 100*(c.ratio-1), then, c.word)
}

func (c change) title(run *record.Run) string {
	return ArmTitle(c.arm) + ": " + TitleOf(unitOf(run, c.measure))
}

func (c change) percent() string {
	if c.ratio == 0 {
		return "-"
	}
	return fmt.Sprintf("%+.1f %%", 100*(c.ratio-1))
}

// isKey reports whether the change belongs in the printed summary.
func (c change) isKey() bool {
	if c.arm == ArmSaturate {
		return c.measure == "throughput" || c.measure == "broker_cpu"
	}
	return c.measure == "response_p99"
}

// changesOf compares the key quantities of two runs by their medians. It covers each configuration that has the same
// parameters in both runs.
func changesOf(now, then *record.Run) (list []change) {
	comparable := len(incomparable(now, then)) == 0
	for i := range now.Arms {
		arm := &now.Arms[i]
		old := then.Arm(arm.Name)
		if old == nil || !maps.Equal(arm.Params, old.Params) {
			continue
		}
		for _, name := range []string{"throughput", "response_p99", "broker_cpu", ValueDiskTraffic} {
			a, b := arm.Values(name), old.Values(name)
			given := name == "throughput" && len(arm.Values("offered")) > 0
			measuredInBoth := len(a) > 0 && len(b) > 0
			if given || !measuredInBoth || stats.Median(b) == 0 {
				continue
			}
			unit := unitOf(now, name)
			c := change{arm: arm.Name, measure: name,
				now: Grouped(ScaleOf(unit) * stats.Median(a)), then: Grouped(ScaleOf(unit) * stats.Median(b))}
			if name == "response_p99" && !sameRate(arm, old) {
				c.word = "at a different rate: " + Grouped(stats.Median(old.Values("offered"))) + " records/s"
			} else {
				c.ratio, c.word = stats.Median(a)/stats.Median(b), changeWord(a, b, unit)
			}
			if !comparable {
				c.word = "not comparable"
			}
			list = append(list, c)
		}
	}
	return list
}

// WriteChange prints the key changes since an earlier run on the same machine.
func WriteChange(w io.Writer, now, then *record.Run) error {
	if !Comparable(now, then) {
		why := "had different settings"
		if AimsAtSteadyState(now) && !AimsAtSteadyState(then) {
			why = "measured a burst on empty brokers, not the steady state"
		}
		_, err := fmt.Fprintf(w, "\nNot compared with the last good result on this machine: %s %s.\n", then.ID, why)
		return err
	}
	fmt.Fprintf(w, "\nCompared with the last run, %s (commit %.10s):\n", then.ID, then.Commit.Hash)
	var rows [][]string
	for _, c := range changesOf(now, then) {
		if c.isKey() {
			rows = append(rows, []string{"  " + c.title(now), c.then + " to " + c.now, c.percent(), c.word})
		}
	}
	if err := WriteRows(w, 3, 0, rows); err != nil {
		return err
	}
	for _, c := range ChangeCautions(now, then) {
		WriteWrapped(w, "  ", "Caution: "+c)
	}
	return nil
}

func unitOf(run *record.Run, measure string) record.Unit {
	if u, ok := run.Unit(measure); ok {
		return u
	}
	return record.Unit{Name: measure}
}

// ChangeRows returns a table that compares the key quantities of two runs. After the header, each row has a name, both
// medians, the relative change, and whether the change exceeds the noise.
func ChangeRows(now, then *record.Run) [][]string {
	rows := [][]string{{"", "last run", "this run", "change", ""}}
	for _, c := range changesOf(now, then) {
		rows = append(rows, []string{c.title(now), c.then, c.now, c.percent(), c.word})
	}
	return rows
}

// ChangeCautions returns the caveats that apply to a comparison of two runs.
func ChangeCautions(now, then *record.Run) []string {
	list := []string{"This compares two single runs, which differ even for one commit, because the machine varies."}
	return slices.Concat(list, incomparable(now, then), now.Environment.Cautions(&then.Environment))
}

// incomparable lists the reasons why the speeds of runs with the same settings cannot be compared.
func incomparable(runs ...*record.Run) (list []string) {
	for _, run := range runs {
		judgements := []Judgement{speedOf(run)}
		if AimsAtSteadyState(run) {
			judgements = append(judgements, steadyStateOf(run))
		}
		for _, j := range judgements {
			if j.Result != record.OK {
				list = append(list, fmt.Sprintf("The speed of %s is not comparable: %s.", run.ID, j.Why))
			}
		}
	}
	return list
}

// Comparable reports whether two runs have the same configuration, ignoring the number of repetitions. It compares the
// JSON encodings, because numbers decoded from a file have a different Go type.
func Comparable(a, b *record.Run) bool {
	strip := func(r *record.Run) string {
		config := maps.Clone(r.Config)
		delete(config, "repetitions")
		raw, err := json.Marshal(config) // keys sorted
		if err != nil {
			panic("BUG: encode run configuration as JSON: " + err.Error())
		}
		return string(raw)
	}
	return strip(a) == strip(b)
}

// changeWord describes how the samples in a differ from the samples in b. It reports a change only if the ranges of the
// two sets do not overlap, because a smaller difference between two runs could be noise. It adds "better" or "worse" if
// the quantity has a preferred direction.
func changeWord(a, b []float64, unit record.Unit) string {
	up, down := slices.Min(a) > slices.Max(b), slices.Max(a) < slices.Min(b)
	switch {
	case !up && !down:
		return "within the noise"
	case unit.Better == "":
		return "beyond the noise"
	case up == (unit.Better == "higher"):
		return "better, beyond the noise"
	}
	return "worse, beyond the noise"
}

// rateSlack is the relative tolerance within which two offered rates count as equal. The tolerance is small because
// response time grows steeply with the rate.
const rateSlack = 0.02

// sameRate reports whether two configurations were offered the same rate. A saturating load has no offered rate, so two
// saturating loads count as equal.
func sameRate(a, b *record.Arm) bool {
	x, y := a.Values("offered"), b.Values("offered")
	if len(x) == 0 || len(y) == 0 {
		return len(x) == len(y)
	}
	return math.Abs(stats.Median(x)/stats.Median(y)-1) <= rateSlack
}
