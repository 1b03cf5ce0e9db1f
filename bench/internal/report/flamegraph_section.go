package report

import (
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/flame"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"

	"github.com/google/pprof/profile"
)

// CpuProfile is the name of a broker's CPU profile.
const CpuProfile = "cpu.pprof"

const (
	costUnit = "CPU-s per million records"
	costWord = "This is the profile of one broker in a separate run, whose throughput and latency are not reported. " +
		"The profile is scaled to the CPU time that the brokers used per million records at full load."
)

// profile draws the CPU profile as an icicle graph.
func (p *page) profile() (section, error) {
	s := section{ID: "profile", Title: "Where the CPU time went", Words: []string{costWord}}
	head, err := brokerSide(p.Run, p.dir)
	if err != nil || head.Profile == nil {
		return s, err
	}
	f, err := flame.Figure("CPU profile", costUnit, head)
	s.Figures = []draw.Figure{f}
	return s, err
}

// difference adds a differential flame graph if both compared commits have a CPU profile.
func (s *section) difference(title string, base, head flame.Side) error {
	if base.Profile == nil || head.Profile == nil {
		return nil
	}
	f, err := flame.Difference(title, costUnit, base, head)
	s.Figures = []draw.Figure{f}
	return err
}

// brokerSide returns the CPU profile and the CPU cost per record of the result in dir. The profile is nil if the result
// has none.
func brokerSide(run *record.Run, dir string) (flame.Side, error) {
	cpu, err := readProfile(CpuProfile, profilesOf(dir))
	cost := conclusion.Median(run, conclusion.ArmSaturate, "broker_cpu")
	return flame.Side{Name: run.ID, Profile: cpu, Cost: cost}, err
}

// readProfile reads the named profile from the first of dirs that contains it. It returns nil if the profile is missing
// or empty.
func readProfile(name string, dirs ...string) (*profile.Profile, error) {
	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		p, err := flame.Read(filepath.Join(dir, name))
		if errors.Is(err, flame.ErrEmpty) {
			return nil, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return p, err
		}
	}
	return nil, nil
}

// profilesOf returns the profile directory of the result in dir, which is the same path with "profiles" in place of
// "results". It returns "" if dir is not below a results directory.
func profilesOf(dir string) string {
	abs, err := filepath.Abs(dir)
	at := strings.LastIndex(abs, "/results/")
	if err != nil || at < 0 {
		return ""
	}
	return abs[:at] + "/profiles/" + abs[at+len("/results/"):]
}

// against compares this result with the baseline result in the directory p.other, if p.other is set.
func (p *page) against() (section, error) {
	if p.other == "" {
		return section{}, nil
	}
	then, err := record.Open(p.other)
	if err != nil {
		return section{}, fmt.Errorf("could not open the baseline result: %w", err)
	}
	s := section{ID: "against", Title: "Compared with " + then.ID, Words: []string{
		fmt.Sprintf("The other result is from commit %.12s, and this result is from commit %.12s. Even two results "+
			"of the same commit differ.",
			then.Commit.Hash, p.Run.Commit.Hash),
	}}
	if then.Environment.Fingerprint != p.Run.Environment.Fingerprint {
		s.Words = append(s.Words, "The results come from different machines, so their figures cannot be compared.")
	}
	if conclusion.AimsAtSteadyState(then) != conclusion.AimsAtSteadyState(p.Run) {
		s.Words = append(s.Words,
			"Only one of the results measures the steady state, so their figures cannot be compared.")
	}
	s.Words = append(s.Words, p.Run.Environment.Cautions(&then.Environment)...)
	s.Tables = []draw.Table{
		differences("Environment", then.ID, p.Run.ID, factRows(&then.Environment), p.Facts),
		differences("Configuration", then.ID, p.Run.ID, configRows(then.Config), p.Config),
	}
	base, baseErr := brokerSide(then, p.other)
	head, headErr := brokerSide(p.Run, p.dir)
	err = errors.Join(baseErr, headErr, s.difference("CPU cost per record, "+then.ID+" vs. "+p.Run.ID, base, head))
	return s, err
}

// differences returns a table of the entries that differ between two lists of name-value pairs.
func differences(title, was, is string, then, now [][2]string) draw.Table {
	t := draw.Table{Head: []string{"", was, is}}
	valueIn := func(rows [][2]string, name string) string {
		if at := slices.IndexFunc(rows, func(r [2]string) bool { return r[0] == name }); at >= 0 {
			return rows[at][1]
		}
		return "-"
	}
	seen, same := map[string]bool{}, 0
	for _, r := range slices.Concat(now, then) {
		before, after := valueIn(then, r[0]), valueIn(now, r[0])
		switch {
		case seen[r[0]]:
		case before == after:
			same++
		default:
			t.Rows = append(t.Rows, []string{r[0], before, after})
		}
		seen[r[0]] = true
	}
	t.Title = fmt.Sprintf("%s: %d equal, %d different", title, same, len(t.Rows))
	return t
}
