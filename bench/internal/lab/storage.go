package lab

import (
	"fmt"
	"strconv"
	"time"

	"dyno/bench/internal/conclusion"

	"github.com/goccy/go-yaml"
)

// Storage holds a cluster's WAL and retention sizes. They are chosen so that a cluster under load reaches the steady
// state, in which WAL reclaim and retention are both active.
type Storage struct {
	WALBudget, WALSegment int64 // bytes per node
	Retention, Segment    int64 // retention.bytes and segment.bytes, per partition; Retention is 0 if topics set both
	DefaultChecks         bool  // check retention at the default interval instead of RetentionEvery

	nodes, partitions, rf int
}

const (
	// DefaultWALBudget is the default size limit of a node's WAL, in bytes.
	DefaultWALBudget = 4 << 30
	// RetainedBudgets is the amount of data that each node retains, as a multiple of its WAL budget. With a smaller
	// multiple, records would expire while they are still in the WAL, so WAL reclaim would never have to preserve any
	// records.
	RetainedBudgets = 3
	// RetentionEvery is the interval between retention checks. It is short, so that a node exceeds its retention limit
	// by only one second of load.
	RetentionEvery = time.Second
)

// NewStorage derives the sizes from the WAL budget of one node and the layout of the topic.
func NewStorage(walBudget int64, nodes, partitions, rf int) Storage {
	const mib = conclusion.Mib
	replicas := int64(max(1, partitions*rf/nodes)) // replicas on the least loaded node
	retention := (RetainedBudgets*walBudget/replicas + mib - 1) / mib * mib
	return Storage{WALBudget: walBudget, WALSegment: min(walBudget/8/mib*mib, 64*mib),
		Retention: retention, Segment: min(max(retention/6/mib*mib, mib), 128*mib),
		nodes: nodes, partitions: partitions, rf: rf}
}

// FillRecords returns how many records of the given size must be written before retention deletes the first file of
// every partition.
func (s Storage) FillRecords(recordBytes int) int64 {
	return int64(s.partitions) * (s.Retention + s.Segment) / int64(recordBytes)
}

// DiskNeed returns an upper bound on the cluster's disk usage for a load of any length. Records in the WAL count
// towards retention.
func (s Storage) DiskNeed() int64 {
	const spareSegments = 4 // WAL segments per node that are spare, partly written or partly expired
	return int64(s.partitions*s.rf)*(s.Retention+2*s.Segment) + int64(s.nodes)*spareSegments*s.WALSegment +
		int64(2*RetentionEvery.Seconds()*throughputMax)
}

// Settings adds these sizes to the given YAML document, which may be empty. It returns the contents of a file for `dyno
// up --config`.
func (s Storage) Settings(base string) (string, error) {
	settings := map[string]any{}
	if err := yaml.Unmarshal([]byte(base+"\n"), &settings); err != nil {
		return "", fmt.Errorf("read the settings of the brokers: %w", err)
	}
	if settings == nil {
		settings = map[string]any{}
	}
	set := func(section, key string, value any) {
		keys, ok := settings[section].(map[string]any)
		if !ok {
			keys = map[string]any{}
		}
		keys[key], settings[section] = value, keys
	}
	set("wal", "budget_bytes", s.WALBudget)
	set("wal", "segment_bytes", s.WALSegment)
	if !s.DefaultChecks {
		set("limits", "retention_every", RetentionEvery.String())
	}
	if s.Retention > 0 {
		set("broker", "log.retention.bytes", strconv.FormatInt(s.Retention, 10))
		set("broker", "log.segment.bytes", strconv.FormatInt(s.Segment, 10))
	}
	text, err := yaml.Marshal(settings)
	return string(text), err
}

// Described returns the sizes as entries for a result's configuration.
func (s Storage) Described() map[string]any {
	return map[string]any{
		conclusion.ConfigWALBudget: s.WALBudget, "wal_segment_bytes": s.WALSegment, "retention_bytes": s.Retention,
		"segment_bytes": s.Segment, "retention_every_s": RetentionEvery.Seconds(),
	}
}
