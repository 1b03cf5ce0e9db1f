package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
)

// A backup reads each stored object before it relies on the object. It rebuilds a damaged object from the cluster and
// stores it under its old name, which also repairs all older backups that share the object. That is impossible if
// retention, compaction or a loss has changed the records in the cluster. The new backup then avoids the object.

// Check says which existing backups a new backup checks and repairs.
type Check string

// The values of Check. With the first two, a backup also reads every other object that it reuses.
const (
	CheckPrevious Check = "previous"
	CheckAll      Check = "all"
	CheckNone     Check = "none" // like CheckPrevious, but trust each object that has the right size
)

// repairBackups checks and repairs the manifests of existing backups, and their objects of the selected topics.
func (b *backupJob) repairBackups(ctx context.Context, names []string, src *Source) error {
	for _, name := range slices.Backward(names) {
		f, err := inspectManifest(ctx, b.objects.at, b.objects.list, name)
		if err != nil {
			return err
		}
		for _, d := range f.damage {
			b.objects.record(d.Object, d)
			if f.m != nil {
				err = errors.Join(err, b.objects.put(ctx, d.Object, f.data))
			}
		}
		if f.m == nil {
			continue
		}
		if err != nil {
			return err
		}
		topics := slices.DeleteFunc(f.m.Topics, func(t Topic) bool { return !src.selects(t.Name) })
		err = forEach(ctx, copyWorkers, objectRefs(topics), func(ctx context.Context, o objectRef) error {
			_, err := b.ensure(ctx, o)
			return err
		})
		if err != nil || src.Check != CheckAll {
			return err
		}
	}
	return nil
}

// isIntact checks a stored object. An object that cannot be read, such as a file on a bad sector, counts as damaged.
// An outage of an S3 server is an error. If the whole backup location has failed in another way, the backup fails at
// its next write.
func (b *backupJob) isIntact(ctx context.Context, o objectRef) (bool, error) {
	err := b.objects.check(ctx, o)
	if ctx.Err() != nil {
		return false, context.Cause(ctx)
	}
	if errors.Is(err, errGaveUp) {
		return false, err
	}
	if err != nil && !errors.Is(err, ErrDamaged) {
		b.objects.record(o.name(), &Damage{o.name(), errors.Unwrap(err)})
	}
	return err == nil, nil
}

// ensure checks an object and repairs it if necessary. It reports whether the object is intact afterwards.
func (b *backupJob) ensure(ctx context.Context, o objectRef) (bool, error) {
	if b.objects.damageOf(o.name()) != nil { // an earlier call could not repair the object
		return false, nil
	}
	if ok, err := b.isIntact(ctx, o); ok || err != nil {
		return ok, err
	}
	var data []byte
	if err := b.unlessDeleted(ctx, o.part.topic.Name, func() (err error) {
		data, err = b.rebuild(ctx, o)
		return err
	}); err != nil {
		return false, fmt.Errorf("failed to repair %s: %w", o.name(), err)
	}
	if _, err := o.split(data); err != nil {
		return false, nil
	}
	err := b.objects.put(ctx, o.name(), data)
	return err == nil, err
}

// rebuild copies the offsets of an object from the cluster. The result is empty or differs from the object if the
// cluster no longer has the same batches.
func (b *backupJob) rebuild(ctx context.Context, o objectRef) ([]byte, error) {
	t, i := o.part.topic, o.part.index
	if t.ID != topicID(b.all[t.Name].ID) || i >= len(b.starts[t.Name]) || o.End > b.ends[t.Name][i] {
		return nil, nil
	}
	start := max(o.Base, b.starts[t.Name][i]) // the log start may lie within the object's first batch
	scratch := &Topic{Name: t.Name, Partitions: make([]Partition, i+1)}
	scratch.Partitions[i] = Partition{Start: start, End: start}
	c := &partitionCopy{job: b, partRef: partRef{scratch, i}, at: start, end: o.End}
	err := c.scan(ctx, func(s *fetchedBatch) error {
		if int64(len(c.data)) <= o.Bytes { // other records at these offsets may be much larger
			c.take(s)
		}
		return nil
	})
	if errors.Is(err, kerr.OffsetOutOfRange) {
		return nil, nil
	}
	return c.data, err
}

// warnOfDamage reports each repair. If the backup is complete, it also reports the damage that remains. No worker may
// be running.
func (b *backupJob) warnOfDamage(warn func(string), complete bool) {
	if warn == nil {
		return
	}
	for _, d := range b.objects.repaired {
		warn(fmt.Sprintf("repaired %s, which was damaged: %v", d.Object, d.Cause))
	}
	for _, name := range slices.Sorted(maps.Keys(b.objects.checked)) {
		if d := b.objects.checked[name]; d != nil && complete {
			warn(fmt.Sprintf("cannot repair %s, which is damaged: %v; the cluster cannot supply the same content, so "+
				"older backups stay damaged, and dyno backup verify --all names them; the new backup is not affected",
				d.Object, d.Cause))
		}
	}
}
