package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"
)

// trace records the events of a run. Its hash covers the whole run, so two runs with the same hash behaved identically.
type trace struct {
	onViolation func(string) // may be nil
	deliveries  atomic.Int64 // the network's deliveries since the last garbage collection
	delivered   atomic.Int64 // the bytes of all deliveries

	mu         sync.Mutex // guards the fields below
	hash       hash.Hash32
	lines      []string // the most recent lines
	messages   bool     // whether network traffic is recorded in the lines field
	violations []string
	checks     map[property]int // how often each property was checked
}

const (
	linesMax      = 20_000
	violationsMax = 20
)

func newTrace() *trace {
	return &trace{hash: crc32.New(crc32.MakeTable(crc32.Castagnoli)), checks: map[property]int{}}
}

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
	t.deliveries.Add(1)
	t.delivered.Add(int64(len(data)))
	t.mu.Lock()
	defer t.mu.Unlock()
	t.hash.Write([]byte{byte(from), byte(to)})
	t.hash.Write(data)
	if t.messages {
		t.lines = append(t.lines, fmt.Sprintf("%s %d -> %d: %d bytes %08x %q", time.Now().Format("04:05.000000000"),
			from, to, len(data), crc32.ChecksumIEEE(data), data[:min(len(data), 400)]))
	}
}

// fail records err as a violation, unless err is nil. The line begins with the name of the violated property.
func (t *trace) fail(err error) {
	if err == nil {
		return
	}
	attributed := propertyError{property: available}
	errors.As(err, &attributed)
	t.mu.Lock()
	defer t.mu.Unlock()
	line := fmt.Sprintf("%s: %s %v", attributed.property, time.Now().Format("04:05.000000"), err)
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
