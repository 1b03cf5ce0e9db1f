package backup

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"path"
	"slices"
	"strings"
	"time"
)

// Manifest is all that belongs to one backup.
type Manifest struct {
	Name    string    `json:"name"`    // its time, which no other backup in the place has
	Cluster string    `json:"cluster"` // id of the cluster that it was taken from
	Begun   time.Time `json:"begun"`
	Topics  []Topic   `json:"topics"`
	Groups  []Group   `json:"groups"`
}

// Topic is one topic. Configs were set on the topic. Defaults are the retention configs that the cluster reported as
// its defaults; a restore sets them only if the new cluster has other values. Older backups have no Defaults.
type Topic struct {
	Name       string            `json:"name"`
	ID         string            `json:"id"`
	Replicas   int               `json:"replicas"`
	Configs    map[string]string `json:"configs,omitempty"`
	Defaults   map[string]string `json:"defaults,omitempty"`
	Partitions []Partition       `json:"partitions"`
}

// Partition holds the records [Start, End). Its objects follow each other without gaps; the first one may begin
// before Start, as batches are kept whole.
type Partition struct {
	Start   int64    `json:"start"`
	End     int64    `json:"end"`
	Objects []Object `json:"objects,omitempty"`
}

// Object has the batches that span the offsets [Base, End). All of this is its name, so a list of names says what is there.
type Object struct {
	Base, End int64
	Bytes     int64
	MaxMS     int64 // the largest timestamp; -1 without one
	// After and Last tell the batch before this object and its last one from all others, see stored.id. After is 0 where a copy began.
	After, Last uint64
	SHA256      string
}

func (o Object) String() string {
	return fmt.Sprintf("%020d-%d-%d-%d-%016x-%016x-%s", o.Base, o.End, o.Bytes, o.MaxMS, o.After, o.Last, o.SHA256)
}

// MarshalText gives the name.
func (o Object) MarshalText() ([]byte, error) { return []byte(o.String()), nil }

// UnmarshalText reads a name.
func (o *Object) UnmarshalText(b []byte) error {
	_, err := fmt.Sscanf(string(b), "%d-%d-%d-%d-%x-%x-%s", &o.Base, &o.End, &o.Bytes, &o.MaxMS, &o.After, &o.Last, &o.SHA256)
	if err != nil || o.String() != string(b) || o.Base < 0 || o.End <= o.Base || o.Bytes <= 0 || o.Bytes > objectBytesMax || len(o.SHA256) != 2*sha256.Size {
		return fmt.Errorf("no object is named %q", b)
	}
	return nil
}

// Group is a consumer group, and the offsets that it goes on from.
type Group struct {
	Name    string        `json:"name"`
	Offsets []GroupOffset `json:"offsets"`
}

// GroupOffset is where a group stands in one partition.
type GroupOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Metadata  string `json:"metadata,omitempty"`
}

const (
	format       = 1
	backupsDir   = "backups/"
	recordsDir   = "records/"
	backupSuffix = ".json"
	timeLayout   = "20060102T150405.000Z"
	// objectBytesMax is more than any object has: the target of a copy, and a batch.
	objectBytesMax = 1 << 30
	listBytesMax   = 1 << 30
)

// envelope is what is stored of a manifest.
type envelope struct {
	Format int             `json:"format"`
	SHA256 string          `json:"sha256"` // of Backup
	Backup json.RawMessage `json:"backup"`
}

func hashOf(b []byte) string {
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:])
}

// objectsDir is where the objects of a partition are.
func objectsDir(t *Topic, partition int) string {
	return fmt.Sprintf(recordsDir+"%s/%s/%d/", t.Name, t.ID, partition)
}

// store writes a manifest that load takes.
func (m *Manifest) store(ctx context.Context, to Place) error {
	if err := m.check(); err != nil {
		return fmt.Errorf("BUG: %w", err)
	}
	inner, err := json.Marshal(m)
	if err != nil {
		return err
	}
	outer, err := json.Marshal(envelope{format, hashOf(inner), inner})
	if err == nil {
		err = to.Put(ctx, manifestName(m.Name), outer)
	}
	if err != nil {
		return fmt.Errorf("store %s: %w", manifestName(m.Name), err)
	}
	return nil
}

// load reads a manifest. Errors: ErrDamaged, and those of the place.
func load(ctx context.Context, from Place, backup string) (*Manifest, error) {
	name := manifestName(backup)
	b, err := from.Get(ctx, name, listBytesMax)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	bad := func(err error) error {
		return fmt.Errorf("%w: %s: %w", ErrDamaged, name, err)
	}
	var e envelope
	if err := json.Unmarshal(b, &e); err != nil {
		return nil, bad(err)
	}
	if e.Format != format {
		return nil, fmt.Errorf("%s has format %d, and this dyno reads %d: a newer one wrote it", name, e.Format, format)
	}
	if hashOf(e.Backup) != e.SHA256 {
		return nil, bad(errors.New("its checksum is wrong"))
	}
	m := new(Manifest)
	if err = json.Unmarshal(e.Backup, m); err == nil {
		err = m.check()
	}
	if err != nil {
		return nil, bad(err)
	}
	return m, nil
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
	if t.Name == "" || t.Name == "." || t.Name == ".." || strings.ContainsAny(t.Name+t.ID, "/\\") || len(t.Partitions) == 0 {
		return fmt.Errorf("topic %q", t.Name)
	}
	for i := range t.Partitions {
		p := &t.Partitions[i]
		at := p.Start
		for j := range p.Objects {
			o := &p.Objects[j]
			if o.Base > at || o.End <= at || j > 0 && (o.Base < at || o.After != p.Objects[j-1].Last) {
				return fmt.Errorf("topic %s, partition %d: object %d does not follow at offset %d", t.Name, i, j, at)
			}
			at = o.End
		}
		if p.Start < 0 || p.End != at || p.End > math.MaxInt64/2 {
			return fmt.Errorf("topic %s, partition %d: its objects end at %d, not at %d", t.Name, i, at, p.End)
		}
	}
	return nil
}

// backups lists the finished ones, the newest last.
func backups(list map[string]int64) (names []string) {
	for name := range list {
		if short, ok := strings.CutPrefix(name, backupsDir); ok && path.Ext(short) == backupSuffix {
			names = append(names, strings.TrimSuffix(short, backupSuffix))
		}
	}
	slices.Sort(names)
	return names
}

// manifestName is where the manifest of a finished backup is.
func manifestName(backup string) string { return backupsDir + backup + backupSuffix }

// names are those of the topics, in order.
func (m *Manifest) names() (list []string) {
	for i := range m.Topics {
		list = append(list, m.Topics[i].Name)
	}
	return list
}

// Totals are what a backup has: records counted by offsets, and their bytes as they are stored.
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
