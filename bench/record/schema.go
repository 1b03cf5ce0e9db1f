package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"
)

// Schema names the version of run.json that this package reads and writes.
const Schema = "dyno.run/1"

var (
	// ErrSchema means that run.json has an unsupported schema version.
	ErrSchema = errors.New("record: the result has an unsupported schema version")
	// ErrInvalid means run.json does not obey the schema.
	ErrInvalid = errors.New("record: invalid result")
	// ErrNotResult means the directory holds no run.json.
	ErrNotResult = errors.New("record: not a result directory")
	// ErrSealed means that the result directory is complete (it contains run.json) and can no longer be modified.
	ErrSealed = errors.New("record: the result is sealed and cannot be modified")
	// ErrFull means that all result numbers for the day are in use.
	ErrFull = errors.New("record: the daily limit on results has been reached")
)

// Run is the stored result of a benchmark. It contains everything needed to repeat and to judge the measurement.
type Run struct {
	Schema string `json:"schema"`
	ID     string `json:"id"`   // the directory name, YYYYMMDD.NN-name; NN has two or three digits
	Kind   string `json:"kind"` // KindSuite, KindExperiment or KindComparison
	// Question and Expectation state what the run tests and the predicted outcome. Both are written before the run.
	Question    string         `json:"question"`
	Expectation string         `json:"expectation"`
	Started     time.Time      `json:"started"`
	Seconds     float64        `json:"seconds"`
	Commit      Commit         `json:"commit"`
	Config      map[string]any `json:"config"` // the effective configuration
	Seeds       []uint64       `json:"seeds"`
	Environment Environment    `json:"environment"`
	Units       []Unit         `json:"units"`
	Arms        []Arm          `json:"arms"`
	Verdict     Verdict        `json:"verdict"`
	Notes       []string       `json:"notes,omitempty"`
}

// The kinds of run.
const (
	KindSuite      = "suite"
	KindExperiment = "experiment"
	KindComparison = "comparison" // two commits, compared in paired blocks
)

// Commit identifies the git commit that the measured binary was built from.
type Commit struct {
	Hash  string `json:"hash"`
	Dirty bool   `json:"dirty"` // built from a tree with uncommitted changes
}

// Unit describes a measured quantity: its name, its unit and whether higher or lower values are better.
type Unit struct {
	Name   string `json:"name"`             // the key in Repetition.Values
	Unit   string `json:"unit"`             // "records/s", "ns", …; no spaces
	Better string `json:"better,omitempty"` // "higher", "lower" or "" for neither
	Exact  bool   `json:"exact,omitempty"`  // true for a count that is identical in every run
}

// Arm is one configuration under test.
type Arm struct {
	Name   string            `json:"name"` // unique within the run
	Params map[string]string `json:"params"`
	// Observed describes conditions found during the run, such as how the disk space had been prepared. Unlike Params,
	// Observed does not identify the configuration and is not part of its benchmark name.
	Observed    map[string]string `json:"observed,omitempty"`
	Repetitions []Repetition      `json:"repetitions"`
}

// Repetition is one of the repeated measurements of a configuration. Each uses fresh processes and a fresh directory.
type Repetition struct {
	Number  int                `json:"number"` // position among the measurements of this configuration, from 1
	Order   int                `json:"order"`  // position among all measurements of the run, from 1
	Seed    uint64             `json:"seed"`
	Seconds float64            `json:"seconds"`
	Status  string             `json:"status"`            // OK, Failed or Invalid
	Problem string             `json:"problem,omitempty"` // the reason if Status is not OK
	Values  map[string]float64 `json:"values"`
	// Series holds time series, keyed by Unit.Name. Each has one value per second of the workload, including the
	// warm-up.
	// If Values has series_step, each value covers that time instead.
	Series map[string][]float64 `json:"series,omitempty"`
	// Stages says where the requests of the timed window spent their time in the brokers, fastest band first.
	Stages []StageBand `json:"stages,omitempty"`
}

// These are the statuses of a measurement and of a verdict. Failed means that the system under test violated a
// guarantee. Invalid means that the measurement is unusable because of the load generator or the machine.
const (
	OK      = "ok"
	Failed  = "failed"
	Invalid = "invalid"
	Unclear = "unclear" // the confidence interval contains the performance target; not used for a Repetition
)

// Verdict is the conclusion of a run: a summary, and the outcome of each performance target.
type Verdict struct {
	Result  string   `json:"result"`
	Text    string   `json:"text"`
	Targets []Target `json:"targets,omitempty"`
	Factors []Factor `json:"factors,omitempty"`
	Fits    []Fit    `json:"fits,omitempty"`
	// A search for the highest rate sets these fields, in records/s. Each is 0 if the search has found no such rate.
	HoldsAt float64 `json:"holds_at,omitempty"` // the highest rate that met the SLO
	FailsAt float64 `json:"fails_at,omitempty"` // the lowest rate at which the cluster missed the SLO
}

// Fit is a fit of the Universal Scalability Law, which models throughput as a function of the number of producers. It
// uses the measurements of one code path whose status is OK. See bench/stats.FitUSL for the formula and its source. A
// confidence interval (a Range field) is nil if there are too few measurements to estimate it.
type Fit struct {
	Path       string      `json:"path"`
	Where      string      `json:"where"`  // the workload parameters common to all producer counts
	Lambda     float64     `json:"lambda"` // throughput of one producer
	Sigma      float64     `json:"sigma"`  // contention: the serialised share of the work
	Kappa      float64     `json:"kappa"`  // coherence: the cost of pairwise communication
	SigmaRange *[2]float64 `json:"sigma_range,omitempty"`
	KappaRange *[2]float64 `json:"kappa_range,omitempty"`
	Confidence float64     `json:"confidence"` // confidence level of the intervals of Sigma and Kappa
	// Peak is the number of producers with the highest throughput. It is 0 unless the data shows a peak.
	Peak      float64    `json:"peak,omitempty"`
	Residuals []Residual `json:"residuals"`
}

// Residual is the fraction by which one measured throughput exceeds the throughput that the fitted model predicts.
type Residual struct {
	Producers float64 `json:"producers"`
	Value     float64 `json:"value"`
}

// Factor is the measured ratio between two configurations. Unlike a Target, it is informational and cannot fail.
type Factor struct {
	Name        string  `json:"name"`
	Measure     string  `json:"measure"` // the compared quantity, a Unit.Name
	Arm         string  `json:"arm"`
	Against     string  `json:"against"`
	Ratio       float64 `json:"ratio"` // median of the ratios between paired measurements
	Low         float64 `json:"low"`   // Low and High bound the confidence interval of Ratio
	High        float64 `json:"high"`
	Coverage    float64 `json:"coverage"`
	Repetitions int     `json:"repetitions"`
	Claimed     float64 `json:"claimed,omitempty"` // the ratio that a third party has claimed
}

// Target is a performance goal and its measured outcome. If the field Against is set, the goal is a limit on the
// ratio of Arm to Against. Otherwise the goal is an upper limit on a measurement of one configuration.
type Target struct {
	Name    string  `json:"name"`
	Measure string  `json:"measure"` // the judged quantity, a Unit.Name
	Arm     string  `json:"arm"`
	Against string  `json:"against,omitempty"`
	AtLeast float64 `json:"at_least,omitempty"` // the minimum ratio of Arm to Against
	AtMost  float64 `json:"at_most,omitempty"`  // the maximum ratio, or the upper limit in the quantity's unit
	// If Worst is true, the upper limit applies to the worst of the repeated measurements instead of their median. A
	// failed measurement then counts as missing the performance target.
	Worst bool    `json:"worst,omitempty"`
	Ratio float64 `json:"ratio,omitempty"` // median of the ratios between paired measurements
	Value float64 `json:"value,omitempty"` // the value compared with AtMost: the median or the worst measurement
	// Low and High are the confidence interval of the median. If Worst is set, they are the range of the measurements.
	Low         float64 `json:"low"`
	High        float64 `json:"high"`
	Coverage    float64 `json:"coverage"` // coverage probability of the interval, 0 to 1
	Repetitions int     `json:"repetitions"`
	Result      string  `json:"result"`
}

// Bound reports whether the performance target is an absolute upper limit instead of a limit on a ratio.
func (t *Target) Bound() bool { return t.Against == "" }

// Upper reports whether the target's limit is AtMost. Otherwise the limit is AtLeast.
func (t *Target) Upper() bool { return t.Bound() || t.AtLeast == 0 && t.AtMost > 0 }

// Measured returns the figure that is compared with the limit: Value for an absolute limit, and otherwise Ratio.
func (t *Target) Measured() float64 {
	if t.Bound() {
		return t.Value
	}
	return t.Ratio
}

// Arm returns the measured configuration with the given name, or nil if there is none.
func (r *Run) Arm(name string) *Arm {
	if i := slices.IndexFunc(r.Arms, func(a Arm) bool { return a.Name == name }); i >= 0 {
		return &r.Arms[i]
	}
	return nil
}

// Unit returns the description of the measured quantity with the given name.
func (r *Run) Unit(name string) (Unit, bool) {
	if i := slices.IndexFunc(r.Units, func(u Unit) bool { return u.Name == name }); i >= 0 {
		return r.Units[i], true
	}
	return Unit{}, false
}

// Values returns one quantity from each measurement whose status is OK, in order. The caller owns the slice.
func (a *Arm) Values(name string) []float64 {
	var vs []float64
	for _, rep := range a.Repetitions {
		if v, ok := rep.Values[name]; ok && rep.Status == OK {
			vs = append(vs, v)
		}
	}
	return vs
}

// Decode reads one run.json. Errors: ErrSchema, ErrInvalid.
func Decode(r io.Reader) (*Run, error) {
	raw, err := io.ReadAll(io.LimitReader(r, runBytesMax+1))
	if err != nil {
		return nil, fmt.Errorf("read run: %w", err)
	}
	if len(raw) > runBytesMax {
		return nil, fmt.Errorf("%w: larger than %d bytes", ErrInvalid, runBytesMax)
	}
	var head struct {
		Schema string `json:"schema"`
	}
	if err := json.Unmarshal(raw, &head); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrInvalid, err)
	}
	if head.Schema != Schema {
		return nil, fmt.Errorf(
			"%w: the file has schema %q, but this binary reads %q; use the dyno version that wrote the file",
			ErrSchema, head.Schema, Schema)
	}
	dec := json.NewDecoder(bytes.NewReader(raw))
	dec.DisallowUnknownFields()
	run := new(Run)
	if err := dec.Decode(run); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrInvalid, err)
	}
	if err := run.Validate(); err != nil {
		return nil, err
	}
	return run, nil
}

// runBytesMax is the maximum size of a run.json that Decode accepts. A full experiment is below 1 MiB.
const runBytesMax = 16 << 20

// Encode validates r and writes it as indented JSON. Error: ErrInvalid.
func (r *Run) Encode(w io.Writer) error {
	if err := r.Validate(); err != nil {
		return err
	}
	enc := json.NewEncoder(w)
	enc.SetEscapeHTML(false)
	enc.SetIndent("", "\t")
	if err := enc.Encode(r); err != nil {
		return fmt.Errorf("encode run: %w", err)
	}
	return nil
}
