package enginetest

import (
	"fmt"
	"hash"
	"hash/fnv"
	"regexp"
	"strings"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/wal"
)

// traceMax is the minimum number of recent lines that the trace keeps.
const traceMax = 4000

// trace is a simulation's log, with one line per event. Its hash covers the whole run, so two runs with the same hash
// behaved identically. It is guarded by Cluster.mu.
type trace struct {
	hash     hash.Hash64
	lines    []string       // newest last, at most 2*traceMax
	only     *regexp.Regexp // if set, only matching lines are kept
	messages bool           // whether network messages get trace lines; the hash includes them either way
	buf      []byte
	quiets   int // number of heartbeats that told a follower of an idle group to stop ticking
}

func (t *trace) init() { t.hash = fnv.New64a() }

func (t *trace) add(line string) {
	// After a power cut, a log's goroutines race to report the failure. The race affects only the cause at the end of
	// the error text, so that part of the line is not hashed.
	hashed, _, _ := strings.Cut(line, wal.ErrFailed.Error())
	t.hash.Write([]byte(hashed))
	t.hash.Write([]byte{'\n'})
	t.keep(line)
}

func (t *trace) keep(line string) {
	if t.only != nil && !t.only.MatchString(line) {
		return
	}
	if len(t.lines) == 2*traceMax {
		t.lines = t.lines[:copy(t.lines, t.lines[traceMax:])]
	}
	t.lines = append(t.lines, line)
}

// note adds a line to the trace. It may be called from any goroutine.
func (c *Cluster) note(format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.trace.add(fmt.Sprintf(format, args...))
}

// ShowMessages sets whether delivered messages appear in the trace. They are included in the hash either way.
func (c *Cluster) ShowMessages(on bool) { c.trace.messages = on }

// ShowOnly limits the trace to matching lines. A nil pattern keeps all lines. ShowOnly does not affect the hash.
func (c *Cluster) ShowOnly(lines *regexp.Regexp) { c.trace.only = lines }

// traceMessage records a message that is about to be delivered.
func (c *Cluster) traceMessage(from, to ids.NodeID, e *transport.Envelope) {
	c.mu.Lock()
	defer c.mu.Unlock()
	t, m := &c.trace, &e.Message
	last := uint64(0)
	if k := len(m.Entries); k > 0 {
		last = m.Entries[k-1].Index
	}
	reject := 0
	if m.Reject {
		reject = 1
	}
	t.buf = t.buf[:0]
	for _, x := range []uint64{uint64(from), uint64(to), uint64(e.Group), uint64(m.Type), m.Term, m.LogTerm, m.Index,
		m.Commit, last, uint64(reject)} {
		t.buf = append(t.buf, byte(x), byte(x>>8), byte(x>>16), byte(x>>24))
	}
	t.hash.Write(t.buf)
	if isQuietHeartbeat(e) {
		t.quiets++
	}
	if !t.messages || strings.HasPrefix(m.Type.String(), "MsgHeartbeat") {
		return
	}
	line := fmt.Sprintf("net  %d->%d: p%d %s term=%d", from, to, partitionOf(e.Group),
		strings.TrimPrefix(m.Type.String(), "Msg"), m.Term)
	switch {
	case len(m.Entries) > 0:
		line += fmt.Sprintf(" after=%d/%d entries=%d..%d commit=%d", m.Index, m.LogTerm, m.Entries[0].Index, last,
			m.Commit)
	case m.Index > 0 || m.LogTerm > 0:
		line += fmt.Sprintf(" at=%d/%d commit=%d", m.Index, m.LogTerm, m.Commit)
	}
	if m.Reject {
		line += " reject"
	}
	t.keep(line)
}

// isQuietHeartbeat reports whether e is a heartbeat that tells its receiver to stop ticking because the Raft group is
// idle. It returns false for the response to such a heartbeat, even though the response has the same Context field,
// because the response's sender keeps ticking.
func isQuietHeartbeat(e *transport.Envelope) bool {
	return e.Message.Type.String() == "MsgHeartbeat" && string(e.Message.Context) == "quiet"
}

// Hash returns the hash of the trace so far.
func (c *Cluster) Hash() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.trace.hash.Sum64()
}

// Lines returns and clears the lines recorded since the last call. The trace keeps at most the 2*traceMax most recent
// lines.
func (c *Cluster) Lines() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	lines := c.trace.lines
	c.trace.lines = nil
	return lines
}
