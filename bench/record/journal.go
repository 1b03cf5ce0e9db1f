package record

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"dyno/internal/textfile"
)

// This file handles two kinds of JSON Lines file. Append-only files store the benchmark history and the gate's trials.
// A Journal holds the measurements of an unfinished run, so that the run can be resumed after an interruption.

// AppendLine appends one line of JSON to an append-only file and syncs the file.
func AppendLine(path string, line any) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join((&Journal{f}).Add(line), f.Close())
}

// ReadLines decodes every line of an append-only file and validates it with the check callback. It returns no lines if
// the file does not exist. An unknown field is an error. Decoding errors include the line number.
func ReadLines[T any](path string, check func(*T) error) ([]T, error) {
	raw, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	return decodeLines(raw, path, 1, check)
}

func decodeLines[T any](text []byte, name string, first int, check func(*T) error) (lines []T, err error) {
	for text := range bytes.Lines(text) {
		var line T
		dec := json.NewDecoder(bytes.NewReader(text))
		dec.DisallowUnknownFields()
		if err = dec.Decode(&line); err == nil && check != nil {
			err = check(&line)
		}
		if err != nil {
			return lines, fmt.Errorf("line %d of %s: %w", first+len(lines), name, err)
		}
		lines = append(lines, line)
	}
	return lines, nil
}

// WantSchema returns an error unless the two schema versions are equal.
func WantSchema(got, want string) error {
	if got != want {
		return fmt.Errorf("unsupported schema %q, want %q", got, want)
	}
	return nil
}

// Journal is an open JSON Lines file: a header that identifies the run, followed by its measurements. It is used by one
// goroutine, which must hold the machine-wide benchmark lock.
type Journal struct{ *os.File }

// StartJournal atomically replaces the file at path with the given header and lines, and opens it for appending.
// Rewriting the file removes any incomplete last line left by a crash, which would corrupt the next appended line.
func StartJournal[H, L any](path string, head H, lines []L) (*Journal, error) {
	var text bytes.Buffer
	enc := json.NewEncoder(&text)
	err := enc.Encode(head)
	for _, line := range lines {
		err = errors.Join(err, enc.Encode(line))
	}
	if err == nil {
		err = os.MkdirAll(filepath.Dir(path), 0o755) // may not exist yet if --data points elsewhere
	}
	if err == nil {
		err = WriteWhole(path, text.Bytes())
	}
	if err != nil {
		return nil, err
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_WRONLY, 0)
	return &Journal{f}, err
}

// ReadJournal parses a journal. It ignores an incomplete last line, which a crash may leave. If a line is invalid or
// has an unknown field, it returns the preceding lines and an error with the line number.
func ReadJournal[H, L any](text []byte, check func(*H) error) (head H, lines []L, err error) {
	end, whole := bytes.IndexByte(text, '\n')+1, bytes.LastIndexByte(text, '\n')+1
	heads, err := decodeLines(text[:end], "the ledger", 1, check)
	if err == nil && len(heads) == 0 {
		err = errors.New("the ledger file is empty or its first line is truncated")
	}
	if err != nil {
		return head, nil, err
	}
	lines, err = decodeLines(text[end:whole], "the ledger", 2, (func(*L) error)(nil))
	return heads[0], lines, err
}

// Add appends one line and syncs the file.
func (j *Journal) Add(line any) error {
	raw, err := json.Marshal(line)
	if err != nil {
		return err
	}
	_, err = j.Write(append(raw, '\n'))
	return errors.Join(err, j.Sync())
}

// End closes the file, and removes it unless keep is true. A later invocation can resume a kept journal. Calling End
// again has no effect.
func (j *Journal) End(keep bool) error {
	err := j.Close()
	if errors.Is(err, fs.ErrClosed) {
		return nil
	}
	if !keep {
		err = errors.Join(err, os.Remove(j.Name()))
	}
	return err
}

// WriteWhole replaces a file atomically and durably. After a crash or a power failure, the file has either its old or
// its new contents.
func WriteWhole(path string, text []byte) error { return textfile.WriteWhole(path, text) }
