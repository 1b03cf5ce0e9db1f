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
	costWord = "The profile is that of one broker in a run of its own, " +
		"whose figures are not quoted; all of it stands for what the brokers took at full load per million records."
)

// profile is the CPU profile as an icicle.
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

// difference draws two profiles in one picture, where there are two.
func (s *section) difference(title string, base, head flame.Side) error {
	if base.Profile == nil || head.Profile == nil {
		return nil
	}
	f, err := flame.Difference(title, costUnit, base, head)
	s.Figures = []draw.Figure{f}
	return err
}

// brokerSide is a broker of the result in dir, without a profile where there is none.
func brokerSide(run *record.Run, dir string) (flame.Side, error) {
	cpu, err := readProfile(CpuProfile, profilesOf(dir))
	cost := conclusion.Median(run, conclusion.ArmSaturate, "broker_cpu")
	return flame.Side{Name: run.ID, Profile: cpu, Cost: cost}, err
}

// readProfile reads a profile in the first of those directories that has it; nil where none
// has, or where it holds nothing.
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

// profilesOf is where the profiles of the result in dir would lie: what is below
// results has its profiles below profiles, under the same names.
func profilesOf(dir string) string {
	abs, err := filepath.Abs(dir)
	at := strings.LastIndex(abs, "/results/")
	if err != nil || at < 0 {
		return ""
	}
	return abs[:at] + "/profiles/" + abs[at+len("/results/"):]
}

// against is what differs from another result, where one was named.
func (p *page) against() (section, error) {
	if p.other == "" {
		return section{}, nil
	}
	then, err := record.Open(p.other)
	if err != nil {
		return section{}, fmt.Errorf("against: %w", err)
	}
	s := section{ID: "against", Title: "Against " + then.ID, Words: []string{
		fmt.Sprintf("That one is of commit %.12s, this one of %.12s. One result against another: two of the same commit differ too.", then.Commit.Hash, p.Run.Commit.Hash),
	}}
	if then.Environment.Fingerprint != p.Run.Environment.Fingerprint {
		s.Words = append(s.Words, "They are of different machines, so their figures cannot be compared.")
	}
	if conclusion.AimsAtSteadyState(then) != conclusion.AimsAtSteadyState(p.Run) {
		s.Words = append(s.Words, "Only one of them measures the steady state, so their figures cannot be compared.")
	}
	s.Words = append(s.Words, p.Run.Environment.Cautions(&then.Environment)...)
	s.Tables = []draw.Table{
		differences("Environment", then.ID, p.Run.ID, factRows(&then.Environment), p.Facts),
		differences("Configuration", then.ID, p.Run.ID, configRows(then.Config), p.Config),
	}
	base, baseErr := brokerSide(then, p.other)
	head, headErr := brokerSide(p.Run, p.dir)
	err = errors.Join(baseErr, headErr, s.difference("What a record costs, "+then.ID+" against "+p.Run.ID, base, head))
	return s, err
}

// differences is a table of what two lists of names and values do not have in common.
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
		switch before, after := valueIn(then, r[0]), valueIn(now, r[0]); {
		case seen[r[0]]:
		case before == after:
			same++
		default:
			t.Rows = append(t.Rows, []string{r[0], before, after})
		}
		seen[r[0]] = true
	}
	t.Title = fmt.Sprintf("%s: %d alike, %d not", title, same, len(t.Rows))
	return t
}
