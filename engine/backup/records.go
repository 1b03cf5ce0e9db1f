package backup

import (
	"context"
	"fmt"
	"slices"

	"dyno/engine/ids"
)

// Records reads records by offset from the newest backup in a backup location. It implements engine.Backup and is
// safe for concurrent use.
type Records struct {
	from   Place
	topics map[string]*Topic // the backup's topics, by topic id
}

// OpenRecords loads the manifest of the newest backup. It returns ErrUsage if there is no backup, and may also fail
// with ErrDamaged or an error from the backup location.
func OpenRecords(ctx context.Context, from Place) (*Records, error) {
	list, err := from.List(ctx, backupsDir)
	if err != nil {
		return nil, fmt.Errorf("failed to list the backups: %w", err)
	}
	name, err := chooseBackup(list, "")
	if err != nil {
		return nil, err
	}
	m, err := loadManifest(ctx, from, list, name)
	if err != nil {
		return nil, err
	}
	r := &Records{from, map[string]*Topic{}}
	for i := range m.Topics {
		r.topics[m.Topics[i].ID] = &m.Topics[i]
	}
	return r, nil
}

// partition looks up a partition. ok is false if the backup has no records for it, or does not hold all batches that
// the replicas have stored.
func (r *Records) partition(topic ids.TopicID, p ids.Partition) (ref partRef, ok bool) {
	t := r.topics[topic.String()]
	if t == nil || int(p) >= len(t.Partitions) {
		return ref, false
	}
	if stored := &t.Partitions[p]; len(stored.Objects) == 0 || stored.hasGaps() {
		return ref, false
	}
	return partRef{t, int(p)}, true
}

// Range returns the range of offsets that the backup has for a partition, or 0, 0 if it has none.
func (r *Records) Range(topic ids.TopicID, p ids.Partition) (from, to ids.Offset) {
	ref, ok := r.partition(topic, p)
	if !ok {
		return 0, 0
	}
	part := ref.partition()
	return ids.Offset(part.Objects[0].Base), ids.Offset(part.End)
}

// Read returns stored batches. They begin with the batch that contains the given offset, and extend to the end of the
// object that holds that batch. Read fails with ErrDamaged or an error from the backup location.
func (r *Records) Read(ctx context.Context, topic ids.TopicID, p ids.Partition, at ids.Offset) ([]byte, error) {
	ref, ok := r.partition(topic, p)
	if !ok {
		return nil, fmt.Errorf("the backup has no records for partition %d of topic %s", p, topic)
	}
	objects := ref.partition().Objects
	i := slices.IndexFunc(objects, func(o Object) bool { return o.End > int64(at) })
	if i < 0 {
		return nil, fmt.Errorf("the backup of %s ends before offset %d", ref, at)
	}
	data, _, err := objectRef{ref, objects[i]}.read(ctx, r.from)
	for err == nil {
		s, rest, bad := nextBatch(data)
		if bad == nil && s.end > int64(at) {
			return data, nil
		}
		data, err = rest, bad
	}
	return nil, fmt.Errorf("failed to read %s from offset %d: %w", ref, at, err)
}
