package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Entry is one stored benchmark result, as returned by List.
type Entry struct {
	ID   string
	Path string
	Run  *Run  // nil when Err is set
	Err  error // set if the result is unreadable: corrupt, or of another schema version
}

// Name returns the name part of the result's id, which has the form YYYYMMDD.NN-name.
func (e Entry) Name() string {
	_, name, _ := strings.Cut(e.ID, "-")
	return name
}

// List reads all results in root, oldest first. It returns no entries if root does not exist. Unreadable results are
// listed with their error. Directories without run.json are still being written and are skipped.
func List(root string) ([]Entry, error) {
	names, err := os.ReadDir(root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("list results: %w", err)
	}
	var entries []Entry
	for _, n := range names {
		if !n.IsDir() || !idForm.MatchString(n.Name()) {
			continue
		}
		e := Entry{ID: n.Name(), Path: filepath.Join(root, n.Name())}
		e.Run, e.Err = Open(e.Path)
		if errors.Is(e.Err, ErrNotResult) {
			continue
		}
		entries = append(entries, e)
	}
	slices.SortFunc(entries, func(a, b Entry) int { return CompareIDs(a.ID, b.ID) })
	return entries, nil
}

// IndexFile is the name of the index in a results directory. It has one line of JSON for each result, oldest first, and
// can be rebuilt from the results.
const IndexFile = "INDEX.jsonl"

const indexSchema = "dyno.index/1"

// indexLine is one line of IndexFile. Targets counts the experiment's performance targets by outcome.
type indexLine struct {
	Schema      string         `json:"schema"`
	ID          string         `json:"id"`
	Kind        string         `json:"kind,omitempty"`
	Started     *time.Time     `json:"started,omitempty"`
	Seconds     float64        `json:"seconds,omitempty"`
	Commit      string         `json:"commit,omitempty"`
	Fingerprint string         `json:"fingerprint,omitempty"`
	Verdict     string         `json:"verdict,omitempty"`
	Targets     map[string]int `json:"targets,omitempty"`
	Text        string         `json:"text,omitempty"`
	Problem     string         `json:"problem,omitempty"` // why the result cannot be read
}

func newIndexLine(e Entry) indexLine {
	l := indexLine{Schema: indexSchema, ID: e.ID, Targets: map[string]int{}}
	if e.Err != nil {
		l.Problem = e.Err.Error()
		return l
	}
	r := e.Run
	l.Kind = r.Kind
	l.Started = &r.Started
	l.Seconds = r.Seconds
	l.Commit = r.Commit.Hash
	l.Fingerprint = r.Environment.Fingerprint
	l.Verdict = r.Verdict.Result
	l.Text = r.Verdict.Text
	for _, t := range r.Verdict.Targets {
		l.Targets[t.Result]++
	}
	return l
}

// IndexText returns the contents of IndexFile for the directory root. The text is empty if root has no results.
func IndexText(root string) ([]byte, error) {
	entries, err := List(root)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	for _, e := range entries {
		if err := enc.Encode(newIndexLine(e)); err != nil {
			return nil, fmt.Errorf("encode result index: %w", err)
		}
	}
	return b.Bytes(), nil
}

// WriteIndex rewrites IndexFile atomically. It writes nothing if root has no results.
func WriteIndex(root string) error {
	text, err := IndexText(root)
	if err != nil || len(text) == 0 {
		return err
	}
	if err := WriteWhole(filepath.Join(root, IndexFile), text); err != nil {
		return fmt.Errorf("write result index: %w", err)
	}
	return nil
}

// Sweep removes the unfinished result directories that killed runs leave behind. The caller must hold the machine-wide
// benchmark lock, which guarantees that no result is being written.
func Sweep(root string) error {
	dirs, err := filepath.Glob(filepath.Join(root, "[0-9]*.[0-9][0-9]*-*"))
	if err != nil {
		return fmt.Errorf("could not remove unfinished results: %w", err)
	}
	var errs []error
	for _, dir := range dirs {
		if !idForm.MatchString(filepath.Base(dir)) {
			continue
		}
		if _, err := os.Stat(filepath.Join(dir, RunFile)); errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, os.RemoveAll(dir))
		}
	}
	return errors.Join(errs...)
}

// Latest returns the newest readable result that has the given name, the given machine fingerprint and the verdict OK.
// If the predicate like is not nil, the result must also satisfy it. Latest returns nil if no result matches.
func Latest(root, name, fingerprint string, like func(*Run) bool) (*Entry, error) {
	entries, err := List(root)
	if err != nil {
		return nil, err
	}
	for i := len(entries) - 1; i >= 0; i-- {
		e := entries[i]
		if e.Err != nil || e.Name() != name {
			continue
		}
		usable := e.Run.Verdict.Result == OK && e.Run.Environment.Fingerprint == fingerprint
		if usable && (like == nil || like(e.Run)) {
			return &e, nil
		}
	}
	return nil, nil
}
