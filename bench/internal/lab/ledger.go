package lab

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// Ledger has the finished repetitions of a run, and keeps them in a file, so that an
// interruption costs one repetition. The file is removed when the result is written.
// One goroutine owns it, under the lab lock.
type Ledger struct {
	file  *record.Journal // nil: nothing is kept for another invocation
	lines []LedgerLine    // in the order in which they were measured
	// Resumed is how many repetitions an earlier run left.
	Resumed int
}

// ledgerHead says which run a ledger belongs to. Another commit, machine, plan or
// setting of the Go runtime is another run: its figures must not be mixed.
type ledgerHead struct {
	Schema      string         `json:"schema"`
	Experiment  string         `json:"experiment"`
	Fingerprint string         `json:"fingerprint"`
	Go          record.GoFacts `json:"go"`
	Commit      record.Commit  `json:"commit"`
	Config      map[string]any `json:"config"`
	Turns       int            `json:"turns"`
}

// LedgerLine is one repetition and what was found beside it.
type LedgerLine struct {
	Arm        string            `json:"arm"`
	Repetition record.Repetition `json:"repetition"`
	Phase      string            `json:"phase,omitempty"`    // see Environment
	Observed   map[string]string `json:"observed,omitempty"` // see Environment
	Cautions   []string          `json:"cautions,omitempty"` // said since the line before
}

const ledgerSchema = "dyno.ledger/4"

// openLedger goes on with the ledger of the same run, or starts one. The file's
// name tells the runs apart, so that none loses what another one kept.
func openLedger(root string, e *Experiment, env *record.Environment, source record.Commit, turns int) (*Ledger, error) {
	head := ledgerHead{ledgerSchema, e.Name, env.Fingerprint, env.Go, source, e.Config, turns}
	text, err := json.Marshal(head)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	path := filepath.Join(root, fmt.Sprintf(".ledger-%s-%.8x.jsonl", e.Name, sha256.Sum256(text)))
	old, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	if info, err := os.Stat(path); e.Fresh > 0 && err == nil && time.Since(info.ModTime()) > e.Fresh {
		old = nil
	}
	_, lines, _ := record.ReadJournal[ledgerHead, LedgerLine](old, nil) // up to the first that is none
	file, err := record.StartJournal(path, head, lines)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	return &Ledger{file: file, lines: lines, Resumed: len(lines)}, nil
}

// Line is what there is of a repetition; nil where it was not measured yet.
func (l *Ledger) Line(name string, number int) *LedgerLine {
	i := slices.IndexFunc(l.lines, func(line LedgerLine) bool { return line.Arm == name && line.Repetition.Number == number })
	if i < 0 {
		return nil
	}
	return &l.lines[i]
}

// kept is how many repetitions the next invocation will find.
func (l *Ledger) kept() int {
	if l.file == nil {
		return 0
	}
	return len(l.lines)
}

// add keeps one repetition; it is on the disk when add returns.
func (l *Ledger) add(line LedgerLine) error {
	if l.file != nil {
		if err := l.file.Add(line); err != nil {
			return fmt.Errorf("keep a repetition: %w", err)
		}
	}
	l.lines = append(l.lines, line)
	return nil
}

// arm gives the repetitions of one, and the states of space that they met.
func (l *Ledger) arm(name string) record.Arm {
	arm := record.Arm{Name: name}
	observed := map[string]string{}
	var phases []string
	for _, line := range l.lines {
		if line.Arm != name {
			continue
		}
		arm.Repetitions = append(arm.Repetitions, line.Repetition)
		maps.Copy(observed, line.Observed)
		if line.Phase != "" && !slices.Contains(phases, line.Phase) {
			phases = append(phases, line.Phase)
		}
	}
	if len(phases) > 0 {
		observed[conclusion.ObservedPhase] = strings.Join(phases, ",")
	}
	if len(observed) > 0 {
		arm.Observed = observed
	}
	return arm
}

// median is the middle of what a configuration's good repetitions measured; false where there
// are none.
func (l *Ledger) median(name, measure string) (float64, bool) {
	found := l.arm(name)
	vs := found.Values(measure)
	if len(vs) == 0 {
		return 0, false
	}
	return stats.Median(vs), true
}

// close keeps a ledger that another invocation can use; any other goes away.
func (l *Ledger) close() error {
	if l.file == nil {
		return nil
	}
	return l.file.End(len(l.lines) > 0)
}

// done removes the ledger: its repetitions stand in a result now.
func (l *Ledger) done() error {
	l.lines = nil
	return l.close()
}
