package ratesearch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"text/tabwriter"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/ratesearch/maxrate"
	"dyno/bench/record"
)

// maxrateSchema is the schema name of the object that is printed if Config.JSON is set.
const maxrateSchema = "dyno.maxrate/1"

// maxrateReport is the JSON output of a search. Rates are in records/s and times in ns.
type maxrateReport struct {
	Schema    string         `json:"schema"`
	SLO       string         `json:"slo"`
	Low       float64        `json:"rate_low"`  // highest rate that met the SLO, or 0 if none did
	High      float64        `json:"rate_high"` // lowest rate that failed, or 0 if none did
	Confirmed bool           `json:"confirmed"` // the confirmation trial at rate_low passed
	Verdict   string         `json:"verdict"`   // ok, failed or invalid
	Text      string         `json:"text"`
	Seed      uint64         `json:"seed"`
	Result    string         `json:"result"` // path of the result directory
	Trials    []maxrateLine  `json:"trials"`
	Config    map[string]any `json:"config"`
	Spent     struct {
		Seconds float64 `json:"s"`
		Trials  int     `json:"trials"`
	} `json:"spent"`

	Workload *multiples `json:"workload,omitempty"` // relative to the workload's mean rate, if it has one
	Peak     *multiples `json:"peak,omitempty"`     // relative to the peak of the workload's rate curve
	Notes    []string   `json:"notes,omitempty"`
}

// multiples holds both ends of the resulting interval as multiples of a rate. An end that was not found is 0.
type multiples struct {
	Rate float64 `json:"rate"`
	Low  float64 `json:"times_low"`
	High float64 `json:"times_high"`
}

// multiplesOf relates the answer to a rate. It returns nil if the rate is 0.
func multiplesOf(a maxrate.Answer, rate float64) *multiples {
	if rate == 0 {
		return nil
	}
	return &multiples{Rate: rate, Low: a.Low / rate, High: a.High / rate}
}

// describe returns the multiples in words. The argument names the rate. The lower end must have been found.
func (m *multiples) describe(name string) string {
	times := "at least " + formatMultiple(m.Low)
	if m.High > 0 {
		times = formatMultiple(m.Low) + " to " + formatMultiple(m.High)
	}
	return fmt.Sprintf("%s times %s of %s records/s", times, name, formatRate(m.Rate))
}

// maxrateLine describes one trial.
type maxrateLine struct {
	Order    int           `json:"order"`
	Phase    maxrate.Phase `json:"phase"`
	Offered  float64       `json:"offered"`
	Achieved float64       `json:"achieved"`
	P50      float64       `json:"p50"`
	P99      float64       `json:"p99"`
	P999     float64       `json:"p999"`
	EndToEnd float64       `json:"e2e_p99,omitempty"`
	Held     bool          `json:"held"`
	Why      string        `json:"why,omitempty"`
}

func (s *search) lines() []maxrateLine {
	out := make([]maxrateLine, len(s.made))
	for i, t := range s.made {
		v := t.Rep.Values
		out[i] = maxrateLine{
			Order: t.Rep.Order, Phase: t.Phase, Offered: t.Rate, Achieved: v["throughput"], P50: v["response_p50"],
			P99: v["response_p99"], P999: v["response_p999"], Held: t.held(), Why: cmp.Or(t.Rep.Problem, t.why),
			EndToEnd: v[valueEndToEnd],
		}
	}
	return out
}

// publish writes the result, prints it and removes the file that was kept for resuming the search.
func (s *search) publish() (*record.Run, error) {
	asked := map[string]maxrate.Trial{}
	for _, t := range s.made {
		asked[nameOf(t.Trial)] = t.Trial
	}
	phases := []maxrate.Phase{maxrate.Search, maxrate.Measure, maxrate.Confirm}
	slices.SortFunc(s.Cells, func(a, b lab.Cell) int {
		x, y := asked[a.Arm], asked[b.Arm]
		return cmp.Or(slices.Index(phases, x.Phase)-slices.Index(phases, y.Phase), cmp.Compare(x.Rate, y.Rate))
	})
	run := s.Result()
	for i := range run.Arms {
		run.Arms[i].Observed = nil // A search stores failure reasons and topic ids there, not WAL phases.
	}
	if run.Verdict = s.Verdict(); run.Verdict.HoldsAt > 0 {
		run.Verdict.Text += s.cfg.workload.relate(run.Verdict)
	}
	if s.Ledger.Resumed > 0 {
		s.Lab.CautionLast(fmt.Sprintf("%d trials come from an interrupted search on the same machine and commit",
			s.Ledger.Resumed))
	}
	s.Lab.Cautions = joinBusy(s.Lab.Cautions)
	s.Lab.Finish(run)
	where, err := s.Seal(run, conclusion.SearchName, nil)
	if err != nil {
		return nil, err
	}
	w := s.Lab.Opt.Out
	if s.cfg.JSON {
		err = json.NewEncoder(w).Encode(s.report(run, filepath.Join(s.Lab.Opt.Results, run.ID)))
	} else if err = s.table(w, run); err == nil {
		_, err = fmt.Fprint(w, where)
	}
	if err != nil {
		return run, err
	}
	return run, lab.VerdictError(run)
}

// relate returns a clause that gives the interval of a verdict in multiples of the workload's rates, if it has any.
func (w workload) relate(v record.Verdict) (text string) {
	a := maxrate.Answer{Low: v.HoldsAt, High: v.FailsAt}
	if m := multiplesOf(a, w.rate); m != nil {
		text = "; that is " + m.describe("the workload's rate")
	}
	if m := multiplesOf(a, w.peak); m != nil {
		text += ", and " + m.describe("its peak")
	}
	return text
}

// joinBusy replaces the cautions about a busy machine, of which each trial can have one, by one caution.
func joinBusy(cautions []string) []string {
	var trials, most int
	rest := slices.DeleteFunc(slices.Clone(cautions), func(text string) bool {
		var percent int
		_, err := fmt.Sscanf(text, "other work used %d %% of the CPU before", &percent)
		if err == nil {
			trials, most = trials+1, max(most, percent)
		}
		return err == nil
	})
	if trials < 2 {
		return cautions
	}
	return append(rest, fmt.Sprintf("other work used %d %% of the CPU before one trial, and disturbed %d trials in all",
		most, trials))
}

// Verdict returns the verdict of the search. A violated guarantee fails the search. The search is invalid if the
// highest passing rate did not pass its confirmation trial, or if the load generator was the bottleneck at the lowest
// failing rate.
func (s *Trials) Verdict() record.Verdict {
	a := s.Plan.Answer()
	slo := SloText(s.Slo)
	if n := len(s.made); n > 0 && s.made[n-1].Rep.Status == record.Failed {
		last := s.made[n-1]
		return record.Verdict{Result: record.Failed,
			Text: fmt.Sprintf("at %s records/s: %s", formatRate(last.Rate), last.Rep.Problem)}
	}
	text := fmt.Sprintf("%s holds at %s records/s", slo, formatRate(a.Low))
	switch {
	case a.Low == 0:
		return record.Verdict{Result: record.Invalid,
			Text: fmt.Sprintf("%s held at no rate that was measured: %s", slo, a.Why)}
	case !a.Confirmed:
		return record.Verdict{Result: record.Invalid, HoldsAt: a.Low,
			Text: text + ", which no longer trial confirmed: " + a.Why}
	case a.High > 0 && s.generatorLimited(a.High):
		return record.Verdict{Result: record.Invalid, HoldsAt: a.Low, Text: text +
			fmt.Sprintf(", and at %s the generator is the bottleneck: the cluster may hold more", formatRate(a.High))}
	case a.High > 0:
		text += fmt.Sprintf(" and fails at %s; a longer trial confirmed the lower end", formatRate(a.High))
	}
	if a.Why != "" {
		text += "; " + a.Why
	}
	return record.Verdict{Result: record.OK, Text: text, HoldsAt: a.Low, FailsAt: a.High}
}

func (s *search) report(run *record.Run, dir string) *maxrateReport {
	a := s.Plan.Answer()
	r := &maxrateReport{
		Schema: maxrateSchema, SLO: SloText(s.Slo), Low: a.Low, High: a.High, Confirmed: a.Confirmed,
		Verdict: run.Verdict.Result, Text: run.Verdict.Text, Seed: s.cfg.Search.Seed, Result: dir,
		Trials: s.lines(), Config: run.Config, Notes: run.Notes,
		Workload: multiplesOf(a, s.cfg.workload.rate), Peak: multiplesOf(a, s.cfg.workload.peak),
	}
	r.Spent.Seconds, r.Spent.Trials = run.Seconds, len(s.made)
	return r
}

// table prints the trials in order, followed by the resulting rate interval.
func (s *search) table(w io.Writer, run *record.Run) error {
	fmt.Fprintf(w, "\n%s\nSLO %s, seed %d, trials of %v\n\n", run.ID, SloText(s.Slo), s.cfg.Search.Seed, s.cfg.Trial)
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintln(t, "trial\tphase\toffered\tachieved\tp50 ms\tp99 ms\tp99.9 ms\t")
	for _, l := range s.lines() {
		word := "held"
		if !l.Held {
			word = "failed: " + l.Why
		}
		fmt.Fprintf(t, "%d\t%s\t%s\t%.0f\t%.2f\t%.2f\t%.2f\t  %s\n", l.Order, l.Phase, formatRate(l.Offered),
			l.Achieved, l.P50/1e6, l.P99/1e6, l.P999/1e6, word)
	}
	if err := t.Flush(); err != nil {
		return err
	}
	for _, note := range run.Notes {
		fmt.Fprintf(w, "note: %s\n", note)
	}
	a := s.Plan.Answer()
	fmt.Fprintf(w, "\nlargest rate that held, records/s: %s; smallest that failed: %s\n", orNone(a.Low), orNone(a.High))
	_, err := fmt.Fprintln(w, conclusion.VerdictLine(run))
	return err
}

func orNone(rate float64) string {
	if rate == 0 {
		return "none"
	}
	return formatRate(rate)
}
