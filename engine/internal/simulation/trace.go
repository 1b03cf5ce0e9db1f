package simulation

import (
	"bytes"
	"fmt"
	"hash"
	"hash/crc32"
	"hash/fnv"
	"log/slog"
	"sync"
	"time"
)

// trace records the events of a run. Its hash covers the whole run, so two runs with the same hash behaved identically.
type trace struct {
	onViolation func(string) // may be nil

	mu         sync.Mutex // guards the fields below
	hash       hash.Hash64
	lines      []string // the most recent lines
	messages   bool     // whether network traffic is recorded in the lines field
	violations []string
}

const (
	linesMax      = 20_000
	violationsMax = 20
)

func newTrace() *trace { return &trace{hash: fnv.New64a()} }

// add appends a log line or an event.
func (t *trace) add(line string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.put(line)
}

func (t *trace) put(line string) {
	t.hash.Write([]byte(line))
	if len(t.lines) == 2*linesMax {
		t.lines = append([]string(nil), t.lines[linesMax:]...)
	}
	t.lines = append(t.lines, line)
}

// note appends an event with a timestamp.
func (t *trace) note(format string, args ...any) {
	t.add(time.Now().Format("04:05.000000 ") + fmt.Sprintf(format, args...))
}

// sent adds data delivered between two hosts to the run's hash. If t.messages is set, it also adds a trace line.
func (t *trace) sent(from, to int, data []byte) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hash.Write([]byte{byte(from), byte(to)})
	t.hash.Write(data)
	if t.messages {
		t.lines = append(t.lines, fmt.Sprintf("%s %d -> %d: %d bytes %08x %q", time.Now().Format("04:05.000000000"),
			from, to, len(data), crc32.ChecksumIEEE(data), data[:min(len(data), 400)]))
	}
}

// violation records that a checked property was violated.
func (t *trace) violation(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	line := time.Now().Format("04:05.000000 ") + fmt.Sprintf(format, args...)
	t.put("VIOLATION " + line)
	if len(t.violations) < violationsMax {
		t.violations = append(t.violations, line)
	}
	if t.onViolation != nil {
		t.onViolation(line)
	}
}

// handler returns a log handler that writes a node's log to the trace.
func (t *trace) handler() slog.Handler {
	shortTime := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			a.Value = slog.StringValue(time.Now().Format("04:05.000000"))
		}
		return a
	}
	return slog.NewTextHandler(lineWriter{t}, &slog.HandlerOptions{ReplaceAttr: shortTime})
}

type lineWriter struct{ t *trace }

// Write implements io.Writer.
func (w lineWriter) Write(p []byte) (int, error) {
	w.t.add(string(bytes.TrimSpace(p)))
	return len(p), nil
}
