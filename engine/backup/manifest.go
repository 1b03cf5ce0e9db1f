package backup

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// Manifest lists the contents of one backup.
type Manifest struct {
	Name    string    `json:"name"`    // the backup's start time; unique within the backup location
	Cluster string    `json:"cluster"` // id of the source cluster
	Begun   time.Time `json:"begun"`
	Topics  []Topic   `json:"topics"`
	Groups  []Group   `json:"groups"`

	// The following fields do not affect the format, because a dyno that ignores them restores the topics correctly.
	ACLs   []ACL    `json:"acls,omitempty"`
	Quotas []Quota  `json:"quotas,omitempty"`
	Users  []string `json:"users,omitempty"` // only the names: no Kafka request reveals a credential
	// DeniedTopics and DeniedGroups are missing from the backup because its user may not describe them. Lacks describes
	// all other omissions.
	DeniedTopics []string `json:"denied_topics,omitempty"`
	DeniedGroups []string `json:"denied_groups,omitempty"`
	Lacks        []string `json:"lacks,omitempty"`
	// Copied is set if the manifest was stored with a copy. Older backups have no copy.
	Copied bool `json:"copied,omitempty"`
}

// Topic is one topic in a backup. Configs holds the configs that were set on the topic. Defaults holds the retention
// configs that the source cluster reported as its defaults. A restore sets these defaults only if the new cluster has
// different values. Older backups have no Defaults.
type Topic struct {
	Name       string            `json:"name"`
	ID         string            `json:"id"`
	Replicas   int               `json:"replicas"`
	Configs    map[string]string `json:"configs,omitempty"`
	Defaults   map[string]string `json:"defaults,omitempty"`
	Partitions []Partition       `json:"partitions"`
	// Unstable lists the partitions whose backup ends before a transaction that stayed open. Only backups
	// of an older dyno have such partitions.
	Unstable []int32 `json:"unstable,omitempty"`
}

// Partition describes the backed-up records at the offsets [Start, End). Its objects are contiguous. The first object
// may begin before Start, because batches are never split. The last object ends before End if the last offsets have
// neither committed records nor placeholders.
type Partition struct {
	Start   int64    `json:"start"`
	End     int64    `json:"end"`
	Objects []Object `json:"objects,omitempty"`
}

// Object describes a stored object, which contains the batches for the offsets [Base, End). Its name encodes all
// fields.
type Object struct {
	Base, End int64
	Bytes     int64
	MaxMS     int64 // the largest timestamp, or -1 if there is none
	// After is the id of the batch that precedes this object, or 0 if the partition's copy began with this object. Last
	// is the id of the object's last batch. See storedBatch.id.
	After, Last uint64
	SHA256      string
	Kind        string // empty if the object holds a record for each offset, and no batch of a transaction
	// Placeholders is set if the object holds placeholders for markers or aborted records; see partition.Placeholder.
	Placeholders bool
}

const placeholdersSuffix = "+placeholders"

// The batches of these kinds of object may have gaps in their offsets. An object always ends with a batch.
const (
	kindCommitted = "committed" // only markers and aborted records are missing
	kindCompacted = "compacted" // other records are missing too
	kindUnstable  = "unstable"  // the records of open transactions are missing, and may be committed later
)

// hasGaps reports whether the partition is more than an unchanged copy of consecutive batches without transactions.
func (p *Partition) hasGaps() bool {
	end := p.Start
	for _, o := range p.Objects {
		end = o.End
		if o.Kind != "" {
			return true
		}
	}
	return end < p.End
}

// hasGaps reports whether any partition of the topic has gaps.
func (t *Topic) hasGaps() bool {
	return slices.ContainsFunc(t.Partitions, func(p Partition) bool { return p.hasGaps() })
}

func (o Object) String() string {
	name := fmt.Sprintf("%020d-%d-%d-%d-%016x-%016x-%s", o.Base, o.End, o.Bytes, o.MaxMS, o.After, o.Last, o.SHA256)
	if o.Kind != "" { // An older dyno cannot parse this name, so it never reuses the object.
		name += "." + o.Kind
	}
	if o.Placeholders {
		name += placeholdersSuffix
	}
	return name
}

// MarshalText returns the object's name.
func (o Object) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText parses an object's name.
func (o *Object) UnmarshalText(b []byte) error {
	_, err := fmt.Sscanf(string(b), "%d-%d-%d-%d-%x-%x-%s", &o.Base, &o.End, &o.Bytes, &o.MaxMS, &o.After, &o.Last,
		&o.SHA256)
	o.SHA256, o.Kind, _ = strings.Cut(o.SHA256, ".")
	o.Kind, o.Placeholders = strings.CutSuffix(o.Kind, placeholdersSuffix)
	if err != nil || o.String() != string(b) || !o.valid() {
		return fmt.Errorf("invalid object name %q", b)
	}
	return nil
}

// valid reports whether the fields that were parsed from an object's name are in range.
func (o *Object) valid() bool {
	switch o.Kind {
	case "", kindCommitted, kindCompacted, kindUnstable:
	default:
		return false
	}
	validOffsets := o.Base >= 0 && o.End > o.Base
	validSize := o.Bytes > 0 && o.Bytes <= objectBytesMax
	return validOffsets && validSize && len(o.SHA256) == 2*sha256.Size
}

// Group is a consumer group and its committed offsets.
type Group struct {
	Name    string        `json:"name"`
	Offsets []GroupOffset `json:"offsets"`
}

// GroupOffset is a group's committed offset in one partition.
type GroupOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"`
}

// A manifest has the lowest format that can describe the backup, so that an older dyno can read as many backups as
// possible.
const (
	formatFirst        = 1
	formatGaps         = 2 // adds Object.Kind, and partitions that end after their last object
	formatPlaceholders = 3 // adds Object.Placeholders and kindUnstable
)

func (m *Manifest) format() int {
	format := formatFirst
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			if slices.ContainsFunc(p.Objects, func(o Object) bool { return o.Placeholders || o.Kind == kindUnstable }) {
				return formatPlaceholders
			}
			if p.hasGaps() {
				format = formatGaps
			}
		}
	}
	return format
}

const (
	backupsDir = "backups/"
	recordsDir = "records/"
	timeLayout = "20060102T150405.000Z"
	// objectBytesMax is an upper bound on the size of an object, which is at most the target size plus one batch.
	objectBytesMax = 1 << 30
	listBytesMax   = 1 << 30
)

func hashOf(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// objectsDir returns the name prefix of a partition's objects.
func objectsDir(t *Topic, partition int) string {
	return fmt.Sprintf(recordsDir+"%s/%s/%d/", t.Name, t.ID, partition)
}

func (m *Manifest) check() error {
	for i := range m.Topics {
		if err := m.Topics[i].check(); err != nil {
			return err
		}
	}
	return nil
}

func (t *Topic) check() error {
	reserved := t.Name == "." || t.Name == ".."
	unsafePath := t.Name == "" || reserved || strings.ContainsAny(t.Name+t.ID, "/\\")
	if unsafePath || len(t.Partitions) == 0 {
		return fmt.Errorf("topic %q has an invalid name or id, or no partitions", t.Name)
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		at := p.Start
		for j := range p.Objects {
			o := &p.Objects[j]
			holdsOffset := o.Base <= at && o.End > at
			followsPrevious := j == 0 || o.Base >= at && o.After == p.Objects[j-1].Last
			if !holdsOffset || !followsPrevious {
				return fmt.Errorf("topic %s, partition %d: object %d is not contiguous with the log before offset %d",
					t.Name, i, j, at)
			}
			at = o.End
		}
		if p.Start < 0 || p.End < at || p.End > math.MaxInt64/2 {
			return fmt.Errorf("topic %s, partition %d: the objects end at offset %d, want %d", t.Name, i, at, p.End)
		}
	}
	return nil
}

// names returns the topic names in manifest order.
func (m *Manifest) names() (list []string) {
	for i := range m.Topics {
		list = append(list, m.Topics[i].Name)
	}
	return list
}

// Totals returns the number of partitions, records and stored bytes in the backup. A partition's record count is its
// end offset minus its start offset, so it includes any gaps.
func (m *Manifest) Totals() (partitions int, records, bytes int64) {
	for i := range m.Topics {
		partitions += len(m.Topics[i].Partitions)
		for _, p := range m.Topics[i].Partitions {
			records += p.End - p.Start
			for _, o := range p.Objects {
				bytes += o.Bytes
			}
		}
	}
	return partitions, records, bytes
}
