package record

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
)

var (
	idForm   = regexp.MustCompile(`^\d{8}\.(\d{2}|[1-9]\d{2})-[a-z0-9][a-z0-9-]*$`)
	nameForm = regexp.MustCompile(`^[a-z0-9][a-z0-9-]*$`)
	wordForm = regexp.MustCompile(`^\S+$`)
	hashForm = regexp.MustCompile(`^([0-9a-f]{40}|[0-9a-f]{64}|unknown)$`)
	// absolutePath matches a string that starts with a slash, a file URL, or an absolute path inside a longer string. A
	// slash does not start a path if it follows a word, as in records/s, or another slash, as in http://host.
	absolutePath = regexp.MustCompile(`^(/.*)|file://(/[^\s"']*)|[^\w/.-](/[\pL\pN_.~-][^\s"',)\]}]*)`)
)

// Validate checks the run against the schema. Error: ErrInvalid, naming the
// first field that is wrong.
func (r *Run) Validate() error {
	for _, check := range []func() error{r.checkHead, r.checkUnits, r.checkArms, r.checkVerdict} {
		if err := check(); err != nil {
			return err
		}
	}
	return checkNoAbsolutePaths("config", r.Config)
}

func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrInvalid, fmt.Sprintf(format, args...))
}

func (r *Run) checkHead() error {
	switch {
	case r.Schema != Schema:
		return fmt.Errorf("%w: %q", ErrSchema, r.Schema)
	case !idForm.MatchString(r.ID):
		return invalid("id %q is not YYYYMMDD.NN-name or YYYYMMDD.NNN-name", r.ID)
	case r.Kind != KindSuite && r.Kind != KindExperiment && r.Kind != KindComparison:
		return invalid("unknown kind %q", r.Kind)
	case r.Question == "" || r.Expectation == "":
		return invalid("question and expectation must be stated")
	case r.Started.IsZero():
		return invalid("started is missing")
	case !finite(r.Seconds) || r.Seconds < 0:
		return invalid("seconds must be finite and not negative, got %v", r.Seconds)
	case !hashForm.MatchString(r.Commit.Hash):
		return invalid("malformed commit hash %q", r.Commit.Hash)
	case len(r.Seeds) == 0:
		return invalid("seeds are missing")
	}
	return checkEnvironment(&r.Environment)
}

// checkEnvironment verifies that the environment is complete and contains no absolute path.
func checkEnvironment(e *Environment) error {
	if e.Fingerprint != e.Facts.Fingerprint() {
		return invalid("fingerprint %q does not match the fingerprint of the facts, %q", e.Fingerprint,
			e.Facts.Fingerprint())
	}
	if e.Go.Version == "" {
		return invalid("the Go version is missing")
	}
	for _, v := range []string{e.Facts.MountOptions, e.Facts.CPU, e.Facts.Filesystem} {
		if strings.HasPrefix(v, "/") || strings.Contains(v, "=/") {
			return invalid("the environment contains an absolute path: %q", v)
		}
	}
	return nil
}

func (r *Run) checkUnits() error {
	seen := map[string]bool{}
	for _, u := range r.Units {
		switch {
		case !wordForm.MatchString(u.Name) || !wordForm.MatchString(u.Unit):
			return invalid("unit %q of %q must be words without spaces", u.Unit, u.Name)
		case seen[u.Name]:
			return invalid("unit of %q declared twice", u.Name)
		case !slices.Contains([]string{"", "higher", "lower"}, u.Better):
			return invalid("unit of %q: better is %q, want higher, lower or empty", u.Name, u.Better)
		}
		seen[u.Name] = true
	}
	return nil
}

func (r *Run) checkArms() error {
	if len(r.Arms) == 0 {
		return invalid("the run has no arms")
	}
	seen := map[string]bool{}
	for i := range r.Arms {
		arm := &r.Arms[i]
		if arm.Name == "" || strings.ContainsAny(arm.Name, " \t\n") || seen[arm.Name] {
			return invalid("arm name %q is empty, contains spaces or is duplicated", arm.Name)
		}
		seen[arm.Name] = true
		for key, value := range arm.Params {
			if !nameForm.MatchString(key) || !wordForm.MatchString(value) || strings.Contains(value, "/") {
				return invalid("arm %s: malformed parameter %q=%q", arm.Name, key, value)
			}
		}
		for _, rep := range arm.Repetitions {
			if err := r.checkRepetition(arm.Name, rep); err != nil {
				return err
			}
		}
	}
	return nil
}

func (r *Run) checkRepetition(arm string, rep Repetition) error {
	switch {
	case rep.Number < 1 || rep.Order < 1:
		return invalid("arm %s: repetition number %d and order %d must be at least 1", arm, rep.Number, rep.Order)
	case !slices.Contains([]string{OK, Failed, Invalid}, rep.Status):
		return invalid("arm %s repetition %d: unknown status %q", arm, rep.Number, rep.Status)
	case (rep.Status == OK) != (rep.Problem == ""):
		return invalid("arm %s repetition %d: status %q contradicts problem %q", arm, rep.Number, rep.Status,
			rep.Problem)
	case rep.Status == OK && len(rep.Values) == 0:
		return invalid("arm %s repetition %d: status is ok but there are no values", arm, rep.Number)
	case !finite(rep.Seconds) || rep.Seconds < 0:
		return invalid("arm %s repetition %d: seconds must be finite and not negative, got %v", arm, rep.Number,
			rep.Seconds)
	}
	for name, v := range rep.Values {
		if _, ok := r.Unit(name); !ok {
			return invalid("arm %s repetition %d: %q has no declared unit", arm, rep.Number, name)
		}
		if !finite(v) {
			return invalid("arm %s repetition %d: %s is %v", arm, rep.Number, name, v)
		}
	}
	for name, values := range rep.Series {
		if _, ok := r.Unit(name); !ok {
			return invalid("arm %s repetition %d: series %q has no declared unit", arm, rep.Number, name)
		}
		if at := slices.IndexFunc(values, func(v float64) bool { return !finite(v) }); at >= 0 {
			return invalid("arm %s repetition %d: series %s is %v in second %d",
				arm, rep.Number, name, values[at], at+1)
		}
	}
	return checkStages(arm, rep)
}

func (r *Run) checkVerdict() error {
	results := []string{OK, Failed, Invalid, Unclear}
	if !slices.Contains(results, r.Verdict.Result) || r.Verdict.Text == "" {
		return invalid("the verdict needs a known result and a text, got %q and %q", r.Verdict.Result, r.Verdict.Text)
	}
	for _, t := range r.Verdict.Targets {
		if !slices.Contains(results, t.Result) {
			return invalid("target %s: unknown result %q", t.Name, t.Result)
		}
		if err := r.checkSubject("target "+t.Name, t.Measure, t.Arm, cmp.Or(t.Against, t.Arm)); err != nil {
			return err
		}
	}
	for _, f := range r.Verdict.Factors {
		if f.Name == "" {
			return invalid("a factor of %s has no name", f.Measure)
		}
		if err := r.checkSubject("factor "+f.Name, f.Measure, f.Arm, f.Against); err != nil {
			return err
		}
	}
	if _, err := json.Marshal(r.Verdict); err != nil { // fails for NaN and infinity
		return invalid("verdict: %v", err)
	}
	return nil
}

// checkSubject verifies that the run contains the quantity and the configurations that a Target or a Factor refers to.
func (r *Run) checkSubject(what, measure, arm, against string) error {
	if _, ok := r.Unit(measure); !ok {
		return invalid("%s: %q has no declared unit", what, measure)
	}
	if r.Arm(arm) == nil || r.Arm(against) == nil {
		return invalid("%s: arm %q or %q is not in the run", what, arm, against)
	}
	return nil
}

// Place returns the first absolute path in text, or "" if there is none. A result whose configuration contains an
// absolute path is invalid.
func Place(text string) string {
	for _, found := range absolutePath.FindStringSubmatch(text) {
		if strings.HasPrefix(found, "/") {
			return found
		}
	}
	return ""
}

// checkNoAbsolutePaths rejects absolute paths anywhere in a free-form value. Results are published, so they must not
// reveal the directories of the machine.
func checkNoAbsolutePaths(where string, v any) error {
	switch v := v.(type) {
	case string:
		if place := Place(v); place != "" {
			return invalid("%s contains the absolute path %q", where, place)
		}
	case map[string]any:
		for key, sub := range v {
			if err := checkNoAbsolutePaths(where+"."+key, sub); err != nil {
				return err
			}
		}
	case []any:
		for i, sub := range v {
			if err := checkNoAbsolutePaths(fmt.Sprintf("%s[%d]", where, i), sub); err != nil {
				return err
			}
		}
	}
	return nil
}

func finite(v float64) bool { return !math.IsNaN(v) && !math.IsInf(v, 0) }
