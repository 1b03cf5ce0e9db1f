package paired

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"dyno/bench/gate"
	"dyno/bench/record"
)

var (
	// ErrHarness means that the recorded runs do not match the plan and its random run order. The comparison is then
	// invalid, whatever it measured.
	ErrHarness = errors.New("benchmark harness error")
	// ErrOther means that an existing ledger belongs to another comparison, machine or seed.
	ErrOther = errors.New("the ledger belongs to another comparison")
)

// Schema identifies the format of a comparison's ledger: one line of JSON for the Header, then one for each Line.
const Schema = "dyno.paired/1"

// Header is the first line of a ledger. It identifies the comparison that the ledger belongs to.
type Header struct {
	Schema      string          `json:"schema"`
	Lane        string          `json:"lane"`
	Base        string          `json:"base"`      // hash of the base commit
	Head        string          `json:"head"`      // hash of the head commit
	Lab         string          `json:"lab"`       // hash of the binary that runs the comparison
	Toolchain   string          `json:"toolchain"` // Go version that built both commits
	Config      json.RawMessage `json:"config"`    // the plan, limits and workload, encoded by the caller
	Fingerprint string          `json:"fingerprint"`
	Seed        uint64          `json:"seed"` // seed for all random orders
	Began       time.Time       `json:"began"`
}

// key returns a hash of the fields that identify the comparison. The hash is part of the ledger's file name.
func (h Header) key() string {
	h.Schema = Schema
	h.Fingerprint = ""
	h.Seed = 0
	h.Began = time.Time{}
	raw, err := json.Marshal(h)
	if err != nil {
		panic(fmt.Sprintf("BUG: encode ledger header: %v", err))
	}
	return fmt.Sprintf("%x", sha256.Sum256(raw))[:12]
}

// Elsewhere returns the paths of the ledgers in the directory root that have accepted blocks of the wanted comparison
// but were written by a different build of dyno (Header.Lab). OpenLedger does not resume these ledgers.
func Elsewhere(root string, want Header) (paths []string) {
	found, _ := filepath.Glob(ledgerPath(root, "*")) // the pattern is valid
	mine := want.key()
	want.Lab = ""
	for _, path := range found {
		raw, err := os.ReadFile(path)
		if err != nil {
			continue // treat an unreadable ledger as missing
		}
		l, err := ReadLedger(raw)
		if err != nil || l.Kept() == 0 || l.Header.key() == mine {
			continue
		}
		l.Header.Lab = ""
		if l.Header.key() == want.key() {
			paths = append(paths, path)
		}
	}
	return paths
}

func ledgerPath(root, key string) string { return filepath.Join(root, ".paired-"+key+".jsonl") }

// Line is one entry in the ledger of a comparison. Exactly one field is set.
type Line struct {
	Load   map[string]float64 `json:"load,omitempty"` // workload parameters for all runs, from Environment.Probe
	Linked *Linked            `json:"linked,omitempty"`
	Run    *Run               `json:"run,omitempty"`
	Closed *Closed            `json:"closed,omitempty"`
	Note   string             `json:"note,omitempty"`
}

// Linked records that the binaries for a block of runs were linked. It precedes the block's runs in the ledger.
type Linked struct {
	Slot
	Try      int             `json:"try"` // attempt number, from 1
	Layouts  map[Side]uint32 `json:"layouts"`
	Programs map[Side]string `json:"programs"` // hashes of the binaries
}

// These are the statuses of a run. Package bench/record uses the same values.
const (
	OK      = "ok"
	Failed  = "failed"  // the program violated a correctness guarantee
	Invalid = "invalid" // the run produced no usable measurement
)

// Run is the ledger entry for one finished benchmark run.
type Run struct {
	Slot
	Try   int  `json:"try"`
	Place int  `json:"place"` // position in the block, 1 to 4
	Side  Side `json:"side"`
	Outcome
}

// Outcome describes how a run was executed and what it measured.
type Outcome struct {
	Program string             `json:"program"` // hash of the binary that actually ran
	Dir     string             `json:"dir"`     // name of the run's private directory
	Began   time.Time          `json:"began"`
	Seconds float64            `json:"seconds"`
	Status  string             `json:"status"`
	Problem string             `json:"problem,omitempty"` // the reason if Status is not OK
	Values  map[string]float64 `json:"values"`
	// Response is an encoded HdrHistogram of the response times, if the run measured them; see SetResponse.
	Response string `json:"response,omitempty"`
	// These fields have the same meaning as in gate.Run.
	Responses gate.Histogram `json:"responses,omitzero"`
	LongestMS float64        `json:"longest_ms,omitempty"`
	Lagged    bool           `json:"lagged,omitempty"`
}

// Closed records that all four runs of a block have completed. Redo is set if the machine was disturbed. Discarded is
// set if the machine was not disturbed but a run was invalid. In both cases the block is rejected and retried.
type Closed struct {
	Slot
	Try       int        `json:"try"`
	Order     gate.Order `json:"order"`
	Signals   Signals    `json:"signals"`
	Redo      []string   `json:"redo,omitempty"`
	Discarded string     `json:"void,omitempty"`
	At        time.Time  `json:"at"`
}

// Ledger is the file that records the runs of one comparison. It is used by one goroutine, which must hold the
// machine-wide benchmark lock.
type Ledger struct {
	Header Header
	Lines  []Line
	// Resumed is the number of accepted blocks of runs that were already in the ledger when it was opened.
	Resumed int

	file *record.Journal
}

// OpenLedger resumes the ledger of the wanted comparison in the directory root, or creates a new ledger. If want.Seed
// is 0, a new ledger gets a random seed. OpenLedger returns ErrOther if the existing ledger has a different seed.
// Unless force is true, it also returns ErrOther if the ledger was started on a different machine. It returns
// ErrHarness if the ledger cannot be parsed.
func OpenLedger(root string, want Header, force bool) (*Ledger, error) {
	l := &Ledger{Header: want}
	l.Header.Schema = Schema
	path := ledgerPath(root, want.key())
	old, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	if len(old) > 0 {
		err = l.resume(filepath.Base(path), old, want, force)
	}
	for l.Header.Seed == 0 {
		l.Header.Seed = rand.Uint64() >> 1
	}
	if err == nil {
		l.file, err = record.StartJournal(path, l.Header, l.Lines)
	}
	if err != nil {
		return nil, fmt.Errorf("open ledger: %w", err)
	}
	return l, nil
}

func (l *Ledger) resume(where string, old []byte, want Header, force bool) error {
	kept, err := ReadLedger(old)
	if err != nil {
		return err
	}
	l.Header, l.Lines = kept.Header, kept.Lines
	if kept.Header.Fingerprint != want.Fingerprint {
		note := fmt.Sprintf("started on another machine (%s) than the current one (%s)", kept.Header.Fingerprint,
			want.Fingerprint)
		if !force {
			return fmt.Errorf("%w: %s was %s: remove it to start over, or resume it with --allow-other-machine "+
				"(or --force)", ErrOther, where, note)
		}
		l.Lines = append(l.Lines, Line{Note: note})
		l.Header.Fingerprint = want.Fingerprint
	}
	if want.Seed != 0 && want.Seed != kept.Header.Seed {
		return fmt.Errorf("%w: %s was started with seed %d: remove it to start over with seed %d, or omit --seed",
			ErrOther, where, kept.Header.Seed, want.Seed)
	}
	l.Resumed = l.Kept()
	return nil
}

// ReadLedger parses a comparison's ledger. It ignores an incomplete last line left by a crash. Error: ErrHarness.
func ReadLedger(raw []byte) (*Ledger, error) {
	l := &Ledger{}
	var err error
	l.Header, l.Lines, err = record.ReadJournal[Header, Line](raw, func(h *Header) error {
		return record.WantSchema(h.Schema, Schema)
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrHarness, err)
	}
	return l, nil
}

// add appends a line to the ledger and syncs the file.
func (l *Ledger) add(line Line) error {
	if err := l.file.Add(line); err != nil {
		return fmt.Errorf("append to ledger: %w", err)
	}
	l.Lines = append(l.Lines, line)
	return nil
}

// Announce makes the Close method keep the ledger file even if nothing was measured. Call Announce once the seed has
// been shown to the user, so that repeating the command resumes with the same seed.
func (l *Ledger) Announce() error {
	if len(l.Lines) > 0 {
		return nil
	}
	return l.add(Line{Note: "announced"})
}

// Path returns the path of the ledger file.
func (l *Ledger) Path() string { return l.file.Name() }

// Close closes the ledger file. It removes the file if the ledger has no lines, because there is nothing to resume.
func (l *Ledger) Close() error { return l.file.End(len(l.Lines) > 0) }

// Done closes and removes the ledger file. Call Done after the ledger's contents have been stored in a result.
func (l *Ledger) Done() error { return l.file.End(false) }

// Text returns the contents of the ledger file.
func (l *Ledger) Text() ([]byte, error) { return os.ReadFile(l.Path()) }

// Load returns the workload parameters that Environment.Probe chose for all runs, or nil if none are recorded yet.
func (l *Ledger) Load() map[string]float64 {
	for _, line := range l.Lines {
		if line.Load != nil {
			return line.Load
		}
	}
	return nil
}

// InvalidRuns returns the number of invalid runs of each commit (base and head), excluding A/A blocks.
func (l *Ledger) InvalidRuns(p *Plan) (base, head int) {
	for _, line := range l.Lines {
		switch r := line.Run; {
		case r == nil || r.Status != Invalid || p.Null(l.Header.Seed, r.Slot):
		case r.Side == Base:
			base++
		default:
			head++
		}
	}
	return base, head
}
