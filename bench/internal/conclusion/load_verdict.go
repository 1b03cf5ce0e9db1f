package conclusion

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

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
	// Shortfalls lists the failures and losses that were counted, whether or not they break a guarantee or a limit.
	Shortfalls []string `json:"shortfalls,omitempty"`
	// Rejected means that most records failed, although no limit allows that.
	Rejected bool `json:"rejected,omitempty"`
}

// JudgeLoad judges the result of a load against the limits. err is the error that ended the run, or nil.
func JudgeLoad(r *loadgen.Result, limits []Limit, err error) *LoadOutcome {
	o := &LoadOutcome{Schema: OutcomeSchema, Violation: r.Violation(), Shortfalls: shortfalls(r)}
	var problems []string
	if r.Detail.Interrupted {
		err = cmp.Or(err, loadgen.ErrInterrupted)
	}
	if err != nil {
		problems = append(problems, strings.ReplaceAll(err.Error(), "\n", "; "))
	}
	for _, p := range append(commandProblems(r), r.Detail.Failure, r.Incomplete()) {
		if p != "" && (err == nil || !strings.Contains(err.Error(), p)) {
			problems = append(problems, p)
		}
	}
	o.Problem = strings.Join(problems, "; ")
	o.Interrupted = o.Problem == loadgen.ErrInterrupted.Error() && r.Detail.Confirmed > 0 && r.Detail.Mode != ModeRead
	for _, l := range limits {
		o.Limits = append(o.Limits, l.judge(r))
	}
	o.Rejected = 2*failedRecords(r) > r.Sent &&
		!slices.ContainsFunc(limits, func(l Limit) bool { return strings.HasPrefix(l.Figure, "errors") })
	return o
}

// failedRecords returns the number of records that were sent, but are not known to have been stored.
func failedRecords(r *loadgen.Result) int64 { return r.Failed + r.Unknown + r.Detail.Unstored }

// commandProblems describes the commands that did not do what the user asked for. The user's own stop excuses a command
// that had no time to run.
func commandProblems(r *loadgen.Result) (list []string) {
	untilStopped, _ := LoadSettings(r)["until_stopped"].(bool)
	stopped := r.Detail.Interrupted || r.Detail.Stopped != "" || untilStopped
	for _, f := range r.Detail.Faults {
		switch {
		case stopped && (!f.Ran || f.Stopped):
		case !f.Ran && f.AfterSync:
			list = append(list, fmt.Sprintf("the command %.80q did not run, because an earlier command failed or the "+
				"load ended before the replicas were in sync", f.Command))
		case !f.Ran:
			list = append(list, fmt.Sprintf("the load ended before the command at %v", f.At))
		case f.Undo && f.Failure != "":
			list = append(list, fmt.Sprintf("the undo command %.80q failed: %s", f.Command, f.Failure))
		case f.Failure != "":
			list = append(list, fmt.Sprintf("the command at %v failed: %s", f.At, f.Failure))
		}
	}
	return list
}

func shortfalls(r *loadgen.Result) (list []string) {
	add := func(n int64, text string) {
		if n > 0 {
			list = append(list, fmt.Sprint(n, " ", text))
		}
	}
	add(failedRecords(r), fmt.Sprintf("of %d records failed or have an unknown outcome", r.Sent))
	add(r.Detail.Unsent, "scheduled records were never sent")
	if t := r.Detail.Transactions; t != nil {
		add(t.Unknown, "commits have an unknown outcome")
	}
	if v := r.Detail.Verification; v != nil {
		add(v.Lost, "records were lost")
		add(v.Duplicated, "records were duplicated")
		add(v.Reordered, "records were reordered")
	}
	if c := r.Detail.Consumption; c != nil && r.Detail.Mode != ModeConsume {
		add(c.Unread, "records did not reach the consumers")
	}
	if r.Saturated == loadgen.BottleneckConsumers {
		list = append(list, "the consumers did not keep up")
	}
	for _, f := range r.Detail.Faults {
		if f.Ran && !f.Undo && f.Recovery == nil {
			list = append(list, fmt.Sprintf("the load showed no recovery from the command at %v", f.At))
		}
	}
	return list
}

// LoadVerdict is the answer to a load. The exit code, the last line of the output and all reports come from it.
type LoadVerdict struct {
	ExitCode int
	Headline string // one sentence without its capital and its full stop

	result string       // the colour of the headline: record.OK, Failed, Unclear or Invalid
	gate   gate.Verdict // for junit.xml and summary.md
}

// These are the exit codes of a load that has a result.
const (
	exitViolation  = 1
	exitMissed     = 4
	exitIncomplete = 69
)

// Verdict derives the verdict. The cases are in the order of their precedence. The reports of an interrupted load judge
// what it has measured.
func (o *LoadOutcome) Verdict() LoadVerdict {
	counted := strings.Join(o.Shortfalls, "; ")
	var v LoadVerdict
	switch {
	case o.Violation != "":
		v = LoadVerdict{exitViolation, Join("violation: "+o.Violation, o.Problem), record.Failed, gate.Fail}
	case o.Problem != "" && !o.Interrupted:
		v = LoadVerdict{exitIncomplete, "the run did not complete: " + o.Problem, record.Invalid, gate.Unmeasurable}
	case o.Missed() != "":
		v = LoadVerdict{exitMissed, "SLO missed: " + o.Missed(), record.Failed, gate.Fail}
	case o.Rejected:
		v = LoadVerdict{exitIncomplete, "the cluster did not take the load: " + counted, record.Failed, gate.Fail}
	case len(o.Limits) > 0:
		v = LoadVerdict{0, "the load met its SLO", record.OK, gate.Pass}
	default:
		v = LoadVerdict{0, "the load ran", record.OK, gate.Pass}
	}
	if v.ExitCode == 0 && counted != "" {
		v.Headline, v.result = v.Headline+", but "+counted, record.Unclear
	}
	if o.Interrupted && v.ExitCode != exitViolation {
		v.Headline = "until then, " + v.Headline
		if v.result == record.OK && len(o.Limits) == 0 {
			v.Headline = ""
		}
		v.ExitCode, v.Headline = exitIncomplete, Join("the run was "+o.Problem, v.Headline)
		if v.result == record.OK {
			v.result = record.Unclear
		}
	}
	return v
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
