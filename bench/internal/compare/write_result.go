package compare

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/paired"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// ForgetVerdict removes the verdict files of an earlier comparison from the results root. If the next comparison ends
// in an error, the old files then cannot be mistaken for its verdict. Result directories and the saved runs of
// interrupted comparisons are kept. Run calls ForgetVerdict itself. Other code needs to call ForgetVerdict only if it
// rejects a comparison before calling Run.
func ForgetVerdict(opt lab.Options) error {
	opt.SetDefaults()
	return record.Forget(opt.Results, conclusion.VerdictFile, conclusion.SummaryFile, conclusion.JUnitFile)
}

// verdict returns a Verdict that identifies the comparison but has no outcome yet.
func (c *session) verdict() *conclusion.Verdict {
	work, err := json.Marshal(c.measures.Described())
	if err != nil {
		panic(fmt.Sprintf("BUG: encode benchmark description: %v", err))
	}
	return &conclusion.Verdict{
		Schema: conclusion.VerdictSchema, Lane: c.measures.Name(), Base: c.base.Hash, Head: c.head.Hash,
		Fingerprint: c.lab.Env.Fingerprint, Work: string(work), Committed: c.head.At, Clusters: c.clusters,
	}
}

// described returns the effective configuration that is stored in the result. An interrupted comparison is resumed only
// if its configuration is the same.
func (c *session) described() map[string]any {
	d := map[string]any{"lane": c.measures.Name(), "rule": c.cfg.plan.Rule, "limits": c.cfg.Limits}
	if c.clusters == nil {
		d["base"], d["head"] = c.base.Hash, c.head.Hash
	}
	if c.toolchain != "" {
		d["build"] = "-trimpath -buildvcs=false -ldflags='-w -buildid= -randlayout=SEED'"
	}
	maps.Copy(d, c.measures.Described())
	if c.cfg.Long {
		d["long"] = true
	}
	if disk := c.lab.Opt.Disk; !disk.IsZero() {
		d[conclusion.ConfigDisk] = disk.String()
	}
	if c.cfg.Mutant != "" {
		d["mutant"] = c.cfg.Mutant
	}
	return d
}

// foreignCautionShare is a share of CPU time. If other processes use more than this share, the result gets a warning.
const foreignCautionShare = 0.10

// publish writes the result directory and prints the result. It moves the ledger of finished runs into that directory.
func (c *session) publish(led *paired.Ledger, end paired.End, v *conclusion.Verdict,
	found *attributionResult) (*conclusion.Verdict, error) {
	run := c.record(led, v)
	v.Decision = end.Decision
	switch {
	case end.Broken != "":
		v.Verdict, v.Text = gate.Fail, "head broke a promise: "+end.Broken
	case end.Behind != "":
		v.Verdict = gate.Fail
		v.Behind = true
		v.Text = "head cannot do what base does: " + end.Behind
	case end.Unfit != "":
		v.Verdict, v.Text = gate.Unmeasurable, end.Unfit
	default:
		v.Verdict = end.Decision.Verdict
		v.Text = v.Reason()
	}
	v.Text = v.Named(v.Text)
	if found != nil {
		v.Text = conclusion.WithCause(v.Text, found.Attribution)
	}
	v.Text = conclusion.Join(v.Text, c.cfg.Caveat)
	results := map[gate.Verdict]string{gate.Pass: record.OK, gate.Fail: record.Failed,
		gate.Inconclusive: record.Unclear}
	run.Verdict.Result = cmp.Or(results[v.Verdict], record.Invalid)
	run.Verdict.Text = string(v.Verdict) + ": " + v.Text
	if base, head := led.InvalidRuns(&c.cfg.plan); base+head > 0 {
		c.lab.CautionLast(v.Named(fmt.Sprintf("%d runs of base and %d of head were invalid: blocks with an invalid "+
			"run are excluded, and too many invalid runs of head prevent a PASS", base, head)))
	}
	// Only the brokers that dyno builds with Go are reaped by this process. Any others would count as other processes.
	if foreign := led.Foreign(); foreign > foreignCautionShare && c.toolchain != "" {
		c.lab.CautionLast(fmt.Sprintf("other processes used %.0f %% of the CPU time, which widened the intervals but "+
			"favoured neither side", 100*foreign))
	}
	if led.Resumed > 0 {
		c.lab.CautionLast(fmt.Sprintf("%d blocks come from an interrupted invocation", led.Resumed))
	}
	if c.cfg.settings != "" {
		c.lab.CautionLast("the brokers of both sides used custom settings: " +
			strings.Join(strings.Fields(c.cfg.settings), " "))
	}
	for _, caution := range v.MedianCautions() {
		c.lab.CautionLast(caution)
	}
	c.lab.Finish(run)
	v.Notes = run.Notes
	dir, report, err := c.lab.Seal(run, "compare-"+c.measures.Name(), func(dir *record.Dir) error {
		return c.writeAttachments(dir, led, v, found)
	})
	if err != nil {
		return nil, errors.Join(err, found.remove())
	}
	if err := v.Write(filepath.Join(c.lab.Opt.Results, conclusion.VerdictFile)); err != nil {
		return nil, err
	}
	if err := errors.Join(led.Done(), os.RemoveAll(pendingProfilesDir(led))); err != nil {
		return nil, err
	}
	c.lab.Progress.Clear()
	return v, c.print(run, v, dir.Path(), report)
}

// writeAttachments writes the files that accompany the run: the ledger of finished runs, the CPU profiles, the timing
// verdict, and the verdict on deterministic counters if the caller supplied one.
func (c *session) writeAttachments(dir *record.Dir, led *paired.Ledger, v *conclusion.Verdict,
	found *attributionResult) error {
	v.Result = dir.ID()
	text, err := led.Text()
	if err == nil && found != nil {
		if keepErr := found.save(filepath.Join(c.lab.Opt.Profiles, dir.ID())); keepErr == nil {
			v.Attribution = found.Attribution
		} else { // the verdict is still valid without the profiles
			fmt.Fprintln(c.lab.Opt.Err, "caution: slower functions were not identified: save profiles:", keepErr)
		}
	}
	if err == nil {
		err = os.WriteFile(filepath.Join(dir.Path(), "ledger.jsonl"), text, 0o644)
	}
	if err == nil {
		err = c.writeResponseLog(dir, led)
	}
	if err == nil {
		err = v.Write(filepath.Join(dir.Path(), conclusion.VerdictFile))
	}
	if err == nil && len(c.cfg.Counters) > 0 {
		err = os.WriteFile(filepath.Join(dir.Path(), conclusion.CountersFile), c.cfg.Counters, 0o644)
	}
	return err
}

// writeResponseLog stores the response times of both sides, if the runs measured them.
func (c *session) writeResponseLog(dir *record.Dir, led *paired.Ledger) error {
	log, err := led.ResponseLog(&c.cfg.plan)
	if err != nil || len(log) == 0 {
		return err
	}
	return os.WriteFile(filepath.Join(dir.Path(), conclusion.ResponseLog), log, 0o644)
}

// record converts the ledger of finished runs to a record.Run. It groups the runs into one record.Arm for each
// combination of commit (base or head) and block type. Failed and invalid runs are included. It also sets v.Metrics.
func (c *session) record(led *paired.Ledger, v *conclusion.Verdict) *record.Run {
	run := &record.Run{Kind: record.KindComparison, Seeds: []uint64{led.Header.Seed}, Units: c.measures.Units(),
		Config:      c.described(),
		Question:    fmt.Sprintf("Is %.10s slower than %.10s?", c.head.Hash, c.base.Hash),
		Expectation: "No metric is worse by its bound or more."}
	if c.clusters != nil {
		run.Question = fmt.Sprintf("Is %s B slower than %[1]s A?", c.clusters.Kind())
	}
	run.Config["seed"] = fmt.Sprint(led.Header.Seed) // a JSON number cannot hold every uint64
	run.Config["lab"] = led.Header.Lab
	if c.toolchain != "" {
		run.Config["toolchain"] = c.toolchain
	}
	if load := led.Load(); load != nil {
		run.Config["load"] = load
	}
	arm := func(name string) *record.Arm {
		if run.Arm(name) == nil {
			run.Arms = append(run.Arms, record.Arm{Name: name, Params: map[string]string{"lane": c.measures.Name()}})
		}
		return run.Arm(name)
	}
	for _, side := range sides { // each commit gets an entry even if it has no runs
		arm(v.Named(string(side)))
	}
	for i, r := range led.Stored() {
		name := string(r.Side)
		switch {
		case c.cfg.plan.Null(led.Header.Seed, r.Slot):
			name = "null-" + name
		case r.Stage == paired.Confirm:
			name = "confirm-" + name
		}
		a := arm(v.Named(name))
		a.Repetitions = append(a.Repetitions,
			record.Repetition{Number: r.Number*4 + r.Place, Order: i + 1, Seed: uint64(r.Number) + 1,
				Seconds: r.Seconds, Status: r.Status, Problem: r.Problem, Values: r.Values})
	}
	base, head := run.Arm(v.Named("base")), run.Arm(v.Named("head"))
	for _, u := range run.Units {
		b, h := base.Values(u.Name), head.Values(u.Name)
		if len(b) > 0 && len(h) > 0 {
			v.Metrics = append(v.Metrics,
				conclusion.MetricResult{Name: u.Name, Unit: u.Unit, Base: stats.Median(b), Head: stats.Median(h)})
		}
	}
	return run
}
