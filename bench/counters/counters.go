package counters

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"dyno/bench/record"
)

// Kind is the category of a metric. It determines the unit and the tolerance.
type Kind int

// The kinds of metric.
const (
	Call  Kind = iota // calls or messages, reported per 1000 records
	Bytes             // bytes that are sent or that reach the disk
	Alloc             // heap allocations, which depend on the Go version
)

// Metric describes a quantity that is counted, such as fsyncs, regardless of the workload and phase.
type Metric struct {
	Name  string // the last part of Counter.Name
	Unit  string
	Kind  Kind
	Core  bool   // if true, the verdict is UNMEASURABLE when this count differs between identical runs
	Blind string // what the metric does not capture; shown when the metric fails the gate
}

// These metrics are counted for the whole process instead of per node.
const (
	Allocs     = "allocs"
	AllocBytes = "alloc-bytes"
	KeptBytes  = "kept-bytes"
)

var metrics = []Metric{
	{Allocs, "allocs/record", Alloc, false,
		"Counts all allocations of the process, including the replay's own, regardless of size or lifetime."},
	{AllocBytes, "B/record", Alloc, false,
		"Excludes stacks and reused memory, and ignores object lifetimes."},
	{KeptBytes, "B/record", Alloc, false,
		"Misses stacks, growth that depends only on time, and leaks below 384 KiB (0.4 B per record of the soak)."},
	{"fsyncs", "/1k records", Call, true,
		"The replay syncs each append separately, so this shows neither group commit under load nor sync latency."},
	{"write-calls", "/1k records", Call, false,
		"Does not show how the kernel or the disk splits a call into requests."},
	{"wal-bytes", "B/record", Bytes, true,
		"Excludes page padding and rewritten parts of pages, which disk-bytes includes."},
	{"disk-bytes", "B/record", Bytes, false,
		"Includes rewritten pages and zero-filled segments, but not the file system's journal."},
	{"read-calls", "/1k records", Call, false,
		"Does not distinguish page cache hits from disk reads."},
	{"read-bytes", "B/record", Bytes, false,
		"Excludes readahead, and does not distinguish page cache hits from disk reads."},
	{"raft-messages", "/1k records", Call, true,
		"Excludes retransmissions: the replay's network is lossless and delivers within one round."},
	{"raft-bytes", "B/record", Bytes, true,
		"Excludes TCP, TLS and handshakes, and assumes that all pending messages are sent together."},
	{"raft-frames", "/1k records", Call, false,
		"The replay sends all pending messages together; real load may produce more, smaller frames."},
	{"raft-proposals", "/1k records", Call, false,
		"The replay batches all proposals of a burst, so this does not show batching under real load."},
	{"raft-entries", "/1k records", Call, false,
		"Excludes entries that Raft creates itself, such as a new leader's empty entry."},
	{"round-trips", "/1k records", Call, false,
		"Excludes a client's other requests, such as those for metadata, sessions and API versions."},
	{"front-reads", "/1k records", Call, false,
		"The replay delivers each burst at once, so this does not show requests that arrive in pieces."},
	{"front-writes", "/1k records", Call, false,
		"Does not show how the kernel splits a write into packets."},
	{"answer-bytes", "B/record", Bytes, false,
		"Excludes TCP and TLS overhead."},
	{"worker-reads", "/1k records", Call, false,
		"Counts the reads of entries for which a Raft worker waits, but not the reads of terms."},
	{"raft-rejected", "/1k records", Call, false,
		"The replay's network has no delays, so this does not show every message that can overtake an append."},
	{"raft-dropped", "/1k records", Call, false,
		"Counts the messages that a full mailbox drops, but not those that a transport drops."},
	{"zero-bytes", "B/record", Bytes, false,
		"The replay's disk always seems idle, so this does not show how zero-filling is paced."},
	{"uncached-bytes", "B/record", Bytes, false,
		"Counts the reads that bypass the page cache, and assumes that the cache evicts nothing."},
	{"fetch-visits", "/1k records", Call, false,
		"The replay's fetches never wait, so this excludes the visits after a wait."},
}

// Metrics returns all metrics in a fixed order.
func Metrics() []Metric { return metrics }

// Counter is the exact count of one metric in one phase of the replay workload.
type Counter struct {
	Name    string `json:"name"` // cluster/phase/metric, such as three/produce/fsyncs
	Count   int64  `json:"count"`
	Records int64  `json:"records"` // number of records processed during the phase
}

// Metric returns the metric that c counts. ok is false if the metric is unknown.
func (c *Counter) Metric() (m Metric, ok bool) {
	name := c.Name[strings.LastIndexByte(c.Name, '/')+1:]
	for _, m := range metrics {
		if m.Name == name {
			return m, true
		}
	}
	return Metric{}, false
}

// Value returns the count in the metric's unit.
func (c *Counter) Value() float64 {
	per := 1.0
	if m, _ := c.Metric(); m.Kind == Call {
		per = 1000
	}
	return float64(c.Count) * per / float64(c.Records)
}

// Schema identifies the JSON format of a Set.
const Schema = "dyno.replay/1"

// Set holds all counters from one run of the replay workload, and identifies the workload and the build.
type Set struct {
	Schema   string        `json:"schema"`
	Workload string        `json:"workload"`
	Commit   record.Commit `json:"commit"`
	Go       string        `json:"go"`
	Arch     string        `json:"arch"`
	Counters []Counter     `json:"counters"`
	// Note is set if the replay had to wait for a timer in the broker. It names the functions that slept.
	Note string `json:"note,omitempty"`
}

// ErrSet means that the input is not a valid counter set.
var ErrSet = errors.New("invalid counter set")

// Find returns the counter with the given name, or nil if there is none.
func (s *Set) Find(name string) *Counter {
	if i := slices.IndexFunc(s.Counters, func(c Counter) bool { return c.Name == name }); i >= 0 {
		return &s.Counters[i]
	}
	return nil
}

// Write writes the set as JSON. Each counter is on its own line together with its value per record, so that diffs are
// easy to read.
func (s *Set) Write(w io.Writer) error {
	var b bytes.Buffer
	head, err := json.Marshal(s.Commit)
	if err != nil {
		return err
	}
	fmt.Fprintf(&b, "{\n  \"schema\": %q,\n  \"workload\": %q,\n  \"commit\": %s,\n  \"go\": %q,\n  \"arch\": %q,\n  "+
		"\"counters\": [\n",
		s.Schema, s.Workload, head, s.Go, s.Arch)
	for i := range s.Counters {
		c := &s.Counters[i]
		m, ok := c.Metric()
		if !ok {
			return fmt.Errorf("%w: counter %s has an unknown metric", ErrSet, c.Name)
		}
		fmt.Fprintf(&b, "    {\"name\": %q, \"count\": %d, \"records\": %d, \"is\": \"%.4g %s\"}", c.Name, c.Count,
			c.Records, c.Value(), m.Unit)
		if i < len(s.Counters)-1 {
			b.WriteByte(',')
		}
		b.WriteByte('\n')
	}
	b.WriteString("  ]")
	if s.Note != "" {
		fmt.Fprintf(&b, ",\n  \"note\": %q", s.Note)
	}
	b.WriteString("\n}\n")
	_, err = w.Write(b.Bytes())
	return err
}

// Read parses the output of Write and ignores any data after it. Error: ErrSet.
func Read(r io.Reader) (*Set, error) {
	var s Set
	if err := json.NewDecoder(r).Decode(&s); err != nil {
		return nil, fmt.Errorf("%w: %v", ErrSet, err)
	}
	if s.Schema != Schema || len(s.Counters) == 0 {
		return nil, fmt.Errorf("%w: got schema %q and %d counters, want schema %q and at least one counter", ErrSet,
			s.Schema, len(s.Counters), Schema)
	}
	seen := map[string]bool{}
	for i := range s.Counters {
		c := &s.Counters[i]
		_, known := c.Metric()
		inRange := c.Records > 0 && c.Count >= 0
		if !known || !inRange || seen[c.Name] {
			return nil, fmt.Errorf("%w: counter %q is unknown, duplicated or out of range (count %d, %d records)",
				ErrSet, c.Name, c.Count, c.Records)
		}
		seen[c.Name] = true
	}
	return &s, nil
}

// These tolerances apply when allocation counters are compared, either between repeated runs or with the baseline. An
// increase counts only if it exceeds both the relative and the absolute tolerance. The absolute tolerance is needed
// because a relative change of a value near zero is mostly noise.
const (
	AllocShare      = 0.01
	AllocFloor      = 0.005 // allocations per record
	AllocFloorBytes = 2.0   // bytes per record
	// KeptFloor is the tolerance for retained memory, in total bytes. It exceeds the 256 KiB of a connection's read
	// buffer, because a log entry can keep one such buffer from being garbage collected.
	KeptFloor = 384 << 10
)

// Unequal is a counter whose count differs between repeated runs of the same workload.
type Unequal struct {
	Name   string
	Counts []int64
	Core   bool // see Metric.Core
}

func (u Unequal) String() string { return fmt.Sprintf("%s: %d", u.Name, u.Counts) }

// Merge combines the counters from repeated runs of the replay workload into one set. Counters that differ between the
// runs are omitted from the set and returned separately. Allocation counters may differ within their tolerance, and
// their lowest count is used. An error means that the sets do not come from the same workload and build.
func Merge(sets []*Set) (*Set, []Unequal, error) {
	if len(sets) == 0 {
		return nil, nil, fmt.Errorf("%w: no sets to merge", ErrSet)
	}
	out, first := *sets[0], sets[0]
	out.Counters = nil
	var bad []Unequal
	for _, s := range sets[1:] {
		sameBuild := s.Go == first.Go && s.Arch == first.Arch && s.Commit == first.Commit
		sameWorkload := s.Workload == first.Workload && len(s.Counters) == len(first.Counters)
		if !sameBuild || !sameWorkload {
			return nil, nil, fmt.Errorf("%w: the sets come from different replays", ErrSet)
		}
	}
	for i := range first.Counters {
		c := first.Counters[i]
		var counts []int64
		for _, s := range sets {
			x := s.Find(c.Name)
			if x == nil || x.Records != c.Records {
				return nil, nil,
					fmt.Errorf("%w: the sets come from different replays: counter %s does not match", ErrSet, c.Name)
			}
			counts = append(counts, x.Count)
		}
		m, _ := c.Metric()
		low, high := c, c
		low.Count, high.Count = slices.Min(counts), slices.Max(counts)
		if low.Count != high.Count && (m.Kind != Alloc || Exceeds(&low, &high)) {
			bad = append(bad, Unequal{c.Name, counts, m.Core})
			continue
		}
		out.Counters = append(out.Counters, low)
	}
	return &out, bad, nil
}

// Exceeds reports whether an allocation counter rose from base to head by more than the tolerance.
func Exceeds(base, head *Counter) bool {
	floor, share := AllocFloor, AllocShare
	switch m, _ := base.Metric(); m.Name {
	case AllocBytes:
		floor = AllocFloorBytes
	case KeptBytes:
		return head.Count-base.Count > KeptFloor
	}
	more := head.Value() - base.Value()
	return more > floor && more > share*base.Value()
}
