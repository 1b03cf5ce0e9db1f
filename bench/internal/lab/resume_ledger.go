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

// Ledger saves each finished measurement of a run to a file, so that an interruption loses at most one measurement. The
// file is removed when the result is written. A Ledger is used by one goroutine, under the lab lock.
type Ledger struct {
	file  *record.Journal // nil if the run cannot be resumed
	lines []LedgerLine    // in the order in which they were measured
	// Resumed is the number of repetitions loaded from an interrupted run.
	Resumed int
}

// ledgerHead is the header of a file of saved measurements, and identifies the run that wrote the file. Runs that
// differ in commit, machine, plan or Go runtime settings use different files, so that their measurements are never
// mixed.
type ledgerHead struct {
	Schema      string         `json:"schema"`
	Experiment  string         `json:"experiment"`
	Fingerprint string         `json:"fingerprint"`
	Go          record.GoFacts `json:"go"`
	Commit      record.Commit  `json:"commit"`
	Config      map[string]any `json:"config"`
	Turns       int            `json:"turns"`
}

// LedgerLine is the saved result of one measurement, with its notes and warnings.
type LedgerLine struct {
	Arm        string            `json:"arm"`
	Repetition record.Repetition `json:"repetition"`
	Phase      string            `json:"phase,omitempty"`    // see CellEnv.Phase
	Observed   map[string]string `json:"observed,omitempty"` // see CellEnv.Observed
	Cautions   []string          `json:"cautions,omitempty"` // warnings since the previous entry
}

const ledgerSchema = "dyno.ledger/4"

// openLedger opens the file of saved measurements that an identical run left behind, or creates a new file. The file
// name contains a hash of the header, so different runs never overwrite each other's files.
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
	_, lines, _ := record.ReadJournal[ledgerHead, LedgerLine](old, nil) // stops at the first invalid line
	file, err := record.StartJournal(path, head, lines)
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	return &Ledger{file: file, lines: lines, Resumed: len(lines)}, nil
}

// Line returns the entry for a repetition, or nil if the repetition has not been measured yet.
func (l *Ledger) Line(name string, number int) *LedgerLine {
	i := slices.IndexFunc(l.lines, func(line LedgerLine) bool {
		return line.Arm == name && line.Repetition.Number == number
	})
	if i < 0 {
		return nil
	}
	return &l.lines[i]
}

// kept returns the number of saved measurements, which the next invocation does not have to repeat.
func (l *Ledger) kept() int {
	if l.file == nil {
		return 0
	}
	return len(l.lines)
}

// add appends one repetition. If the ledger has a file, the repetition is on disk when add returns.
func (l *Ledger) add(line LedgerLine) error {
	if l.file != nil {
		if err := l.file.Add(line); err != nil {
			return fmt.Errorf("save repetition to the ledger: %w", err)
		}
	}
	l.lines = append(l.lines, line)
	return nil
}

// arm returns the repetitions of the named configuration, with their notes and the kinds of disk space that the WAL
// wrote to.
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

// median returns the median of a measurement over the valid repetitions of a configuration. It returns false if there
// are none.
func (l *Ledger) median(name, measure string) (float64, bool) {
	found := l.arm(name)
	vs := found.Values(measure)
	if len(vs) == 0 {
		return 0, false
	}
	return stats.Median(vs), true
}

// close closes the file of saved measurements, and removes the file if it holds none.
func (l *Ledger) close() error {
	if l.file == nil {
		return nil
	}
	return l.file.End(len(l.lines) > 0)
}

// done removes the file of saved measurements. It is called after the measurements have been written to a result.
func (l *Ledger) done() error {
	l.lines = nil
	return l.close()
}
