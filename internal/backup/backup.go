package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/metadata"
)

// Source describes the cluster and the topics that Backup copies.
type Source struct {
	Client   []kgo.Opt      // broker addresses and authentication
	Topics   []string       // names or patterns such as orders-*; if empty, all topics that do not begin with __
	Exclude  []string       // names or patterns of topics to leave out, even if Topics selects them
	Progress func(Progress) // optional; called once a second from one goroutine
	// ObjectBytes is the target size of each stored object. The default is 32 MiB. Each of the four copy workers holds
	// one object in memory.
	ObjectBytes int
	// RetryTimeout is how long requests are retried while a partition has no reachable leader. A topic that is missing
	// for this long counts as deleted. The default is one minute.
	RetryTimeout time.Duration
}

// Backup stores the records that the backup location does not have yet, and then writes the backup's manifest:
//
//	fetch the groups' offsets, then the end offsets of all partitions
//	for each partition: reuse the objects that match the cluster's log, and store the remaining records
//	store the manifest
//
// It returns the manifest and the number of bytes stored by this call. It fails with ErrUsage, ErrDamaged, or an error
// from the cluster or the backup location.
func Backup(ctx context.Context, to Place, src Source) (m *Manifest, bytes int64, err error) {
	if src.ObjectBytes == 0 {
		src.ObjectBytes = 32 << 20
	}
	src.RetryTimeout = cmp.Or(src.RetryTimeout, defaultRetryTimeout)
	list, err := listObjects(ctx, to)
	if err != nil {
		return nil, 0, err
	}
	c, all, err := connect(ctx, src.Client, src.RetryTimeout)
	if err != nil {
		return nil, 0, err
	}
	defer c.cl.Close()
	b := &backupJob{cluster: c, all: all.Topics, to: to, existing: indexObjects(list), size: src.ObjectBytes,
		m: &Manifest{Cluster: all.Cluster, Begun: time.Now().UTC()}}
	b.m.Name = b.m.Begun.Format(timeLayout)
	if err := b.checkPrevious(ctx, backupNames(list)); err != nil {
		return nil, 0, err
	}
	records, err := b.plan(ctx, all, src)
	if err != nil {
		return nil, 0, err
	}
	stop := b.done.run(records, src.Progress)
	err = forEachPartition(ctx, b.m.Topics, b.copy)
	stop()
	if err != nil {
		return nil, 0, fmt.Errorf("%w; the objects stored so far are kept, and the next backup resumes from them", err)
	}
	b.m.Topics = slices.DeleteFunc(b.m.Topics, func(t Topic) bool {
		_, gone := b.deletedTopics.Load(t.Name)
		return gone
	})
	b.m.boundGroups()
	return b.m, b.done.bytes.Load(), b.m.store(ctx, to)
}

// backupJob is the state of a running backup.
type backupJob struct {
	*cluster
	all           kadm.TopicDetails // the topics at the start of the backup
	to            Place
	existing      map[string][]Object // objects stored before this backup began, by partition directory
	size          int
	done          meter
	ends          map[string][]int64 // end offset to copy up to, by topic and partition
	deletedTopics sync.Map           // names of the topics deleted during the backup
	// Each Partition in the manifest is owned by the worker that copies it. Partition.End advances as the worker adds
	// objects.
	m *Manifest
}

// indexObjects groups the complete objects in a listing of the backup location by partition directory, newest first.
func indexObjects(list map[string]int64) map[string][]Object {
	there := map[string][]Object{}
	for name, size := range list {
		var o Object
		if dir, short := path.Split(name); o.UnmarshalText([]byte(short)) == nil && o.Bytes == size {
			there[dir] = append(there[dir], o)
		}
	}
	for _, some := range there {
		slices.SortFunc(some, func(x, y Object) int { return cmp.Compare(y.End, x.End) })
	}
	return there
}

// checkPrevious checks that the newest existing backup is older than the new backup and comes from the same cluster.
func (b *backupJob) checkPrevious(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	name := names[len(names)-1]
	if b.m.Name <= name {
		return fmt.Errorf("existing backup %s is not dated in the past: check the clocks of this machine and of the "+
			"machine that made that backup", name)
	}
	last, err := loadManifest(ctx, b.to, name)
	if err != nil {
		return fmt.Errorf("%w: choose another location, or delete the manifest file", err)
	}
	if last.Cluster != b.m.Cluster {
		return usage("the location has backups of cluster %s, but this is cluster %s: choose another location",
			last.Cluster, b.m.Cluster)
	}
	return nil
}

// plan fills in the manifest, except for its objects, and returns the number of records to back up.
func (b *backupJob) plan(ctx context.Context, all kadm.Metadata, src Source) (records int64, err error) {
	var names []string
	system := func(name string) bool { return strings.HasPrefix(name, "__") }
	for _, t := range all.Topics.Sorted() {
		if len(t.Partitions) > 0 && !t.IsInternal && (!system(t.Topic) || slices.ContainsFunc(src.Topics, system)) {
			names = append(names, t.Topic)
		}
	}
	if names, err = selectTopics(names, src.Topics); err != nil {
		return 0, err
	}
	// An exclude pattern need not match any topic, because the topic might have been deleted.
	for _, pattern := range src.Exclude {
		out, err := matching(names, pattern)
		if err != nil {
			return 0, err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(out, name) })
	}
	if err := b.fetchGroups(ctx, all, names); err != nil {
		return 0, err
	}
	starts, err := b.offsets(ctx, names, b.adm.ListStartOffsets)
	if err != nil {
		return 0, err
	}
	if b.ends, err = b.offsets(ctx, names, b.adm.ListEndOffsets); err != nil {
		return 0, err
	}
	configs, err := b.describe(ctx, names...)
	if err != nil {
		return 0, err
	}
	for _, name := range names {
		d := all.Topics[name]
		t := Topic{Name: name, ID: fmt.Sprintf("%x", d.ID[:]), Partitions: make([]Partition, len(d.Partitions))}
		if t.Configs, err = explicitConfigs(name, configs[name]); err != nil {
			return 0, err
		}
		t.Defaults = retentionDefaults(configs[name])
		for i := range t.Partitions {
			t.Replicas = max(t.Replicas, len(d.Partitions[int32(i)].Replicas))
			t.Partitions[i] = Partition{Start: starts[name][i], End: starts[name][i]}
			records += b.ends[name][i] - starts[name][i]
		}
		b.m.Topics = append(b.m.Topics, t)
	}
	return records, nil
}

// offsets calls the list callback, with retries, and returns the start or end offset of each partition, by topic.
func (b *backupJob) offsets(ctx context.Context, names []string,
	list func(context.Context, ...string) (kadm.ListedOffsets, error)) (map[string][]int64, error) {
	if len(names) == 0 {
		return nil, nil
	}
	out := map[string][]int64{}
	err := b.retry(ctx, func() error {
		all, err := list(ctx, names...)
		if err == nil {
			err = all.Error()
		}
		for _, name := range names {
			out[name] = make([]int64, len(b.all[name].Partitions))
			for i := range out[name] {
				o, ok := all.Lookup(name, int32(i))
				out[name][i] = o.Offset
				if !ok && err == nil {
					err = errNoAnswer
				}
			}
		}
		return err
	})
	return out, err
}

// unsupportedError returns the error for a topic that uses a feature that dyno lacks.
func unsupportedError(topic, what string) error {
	return fmt.Errorf("topic %s uses %s, which dyno does not support: skip it with --exclude %s", topic, what, topic)
}

// explicitConfigs returns the configs that were set on a topic. It fails if the topic cannot be backed up.
func explicitConfigs(topic string, all map[string]config) (map[string]string, error) {
	set := map[string]string{}
	for k, c := range all {
		if c.explicit {
			set[k] = c.value
		}
	}
	switch {
	case strings.Contains(all["cleanup.policy"].value, "compact"):
		return nil, unsupportedError(topic, "compaction")
	case set[metadata.RestoreKey] != "":
		return nil, fmt.Errorf(
			"topic %s is being restored: wait for the restore to finish, or skip it with --exclude %s", topic, topic)
	}
	return set, nil
}

// retentionDefaults returns the retention configs that the topic inherits as defaults. Such a default can differ
// between clusters, because Kafka reports a value that comes from log.retention.hours as a default.
func retentionDefaults(all map[string]config) map[string]string {
	defaults := map[string]string{}
	for _, key := range []string{retentionKey, "retention.bytes"} {
		if c := all[key]; !c.explicit && c.value != "" {
			defaults[key] = c.value
		}
	}
	return defaults
}

// The copy method backs up one partition. It skips the partition if the topic is deleted during the backup.
func (b *backupJob) copy(ctx context.Context, p partRef) error {
	if _, gone := b.deletedTopics.Load(p.topic.Name); gone {
		return nil
	}
	err := b.reuse(ctx, p)
	if err == nil {
		err = b.add(ctx, p)
	}
	if (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)) &&
		b.isDeleted(ctx, p.topic.Name) {
		b.deletedTopics.Store(p.topic.Name, true)
		return nil
	}
	if err != nil {
		err = fmt.Errorf("failed to copy %s from offset %d: %w", p, p.partition().End, err)
	}
	return err
}

// reuse adds to the manifest the existing objects that match the partition's current log. A cluster may have lost
// records and then written different records at the same offsets. Therefore reuse looks for the newest object whose
// last batch is still in the cluster's log. From that object, it follows the Object.After links back to the earlier
// objects.
func (b *backupJob) reuse(ctx context.Context, p partRef) error {
	type spot struct {
		end  int64
		last uint64
	}
	into, there, at := p.partition(), b.existing[objectsDir(p.topic, p.index)], map[spot]Object{}
	for _, o := range there {
		at[spot{o.End, o.Last}] = o
	}
	for _, last := range there {
		if last.End <= into.Start || last.End > b.ends[p.topic.Name][p.index] {
			continue
		}
		data, err := b.fetch(ctx, p, last.End-1, 1)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return nil // retention has deleted the batch in the meantime
		}
		if err != nil {
			return err
		}
		if s, _, err := nextBatch(data); err != nil || s.id() != last.Last {
			continue
		}
		var list []Object
		for o, ok := last, true; ok; o, ok = at[spot{o.Base, o.After}] {
			list = append(list, o)
			if o.Base <= into.Start {
				slices.Reverse(list)
				into.Objects, into.End = list, last.End
				b.done.records.Add(into.End - into.Start)
				return nil
			}
		}
	}
	return nil
}

// add stores the records of a partition that are not in any object reused from an earlier backup.
func (b *backupJob) add(ctx context.Context, p partRef) error {
	for into := p.partition(); into.End < b.ends[p.topic.Name][p.index]; {
		data, o, err := b.read(ctx, p)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			if err = b.skip(ctx, p); err == nil {
				continue
			}
		}
		if err != nil {
			return err
		}
		name := objectsDir(p.topic, p.index) + o.String()
		if err := b.to.Put(ctx, name, data); err != nil {
			return fmt.Errorf("failed to store %s: %w", name, err)
		}
		b.done.records.Add(o.End - into.End)
		b.done.bytes.Add(o.Bytes)
		into.Objects, into.End = append(into.Objects, o), o.End
	}
	return nil
}

// isDeleted reports whether the topic was deleted, or replaced by a new topic of the same name.
func (b *backupJob) isDeleted(ctx context.Context, topic string) bool {
	now, err := b.adm.Metadata(ctx, topic)
	t := now.Topics[topic]
	return err == nil && (errors.Is(t.Err, kerr.UnknownTopicOrPartition) || t.Err == nil && t.ID != b.all[topic].ID)
}

// skip restarts the copy of a partition at its current log start. It is called when retention has deleted records that
// were not copied yet.
func (b *backupJob) skip(ctx context.Context, p partRef) error {
	start, err := b.offset(ctx, p.topic.Name, int32(p.index), startOffset)
	if err != nil {
		return err
	}
	into := p.partition()
	if start <= into.End {
		return fmt.Errorf("the cluster has lost records: the partition starts at offset %d, but offset %d is out "+
			"of range", start, into.End)
	}
	*into = Partition{Start: start, End: start}
	return nil
}

// read fetches the next batches of a partition until they fill a backup object or reach the end offset.
func (b *backupJob) read(ctx context.Context, p partRef) (data []byte, o Object, err error) {
	into, end := p.partition(), b.ends[p.topic.Name][p.index]
	o = Object{Base: -1, End: into.End, MaxMS: -1}
	if n := len(into.Objects); n > 0 {
		o.After = into.Objects[n-1].Last
	}
	for o.End < end && len(data) < b.size {
		begun := o.End
		got, err := b.fetch(ctx, p, begun, int32(min(fetchBytes, b.size-len(data))))
		if err != nil {
			return nil, o, err
		}
		for len(got) > 0 && o.End < end {
			var s storedBatch
			if s, got, err = nextBatch(got); errors.Is(err, errTruncated) {
				break // a fetch response may end with a partial batch
			}
			if err != nil {
				return nil, o, err
			}
			if s.end <= o.End {
				continue
			}
			what := s.unsupportedFeature()
			// A batch can straddle the log start offset. Any other gap or overlap means that the log was compacted.
			if s.base > o.End || s.base < o.End && o.End > into.Start {
				what = "compaction"
			}
			if what != "" {
				return nil, o, unsupportedError(p.topic.Name, what)
			}
			if o.Base < 0 {
				o.Base = s.base
			}
			data, o.End, o.MaxMS, o.Last = append(data, s.raw...), s.end, max(o.MaxMS, s.MaxTimestampMS), s.id()
		}
		if o.End == begun {
			return nil, o, fmt.Errorf("the leader returned no complete batch for offset %d", begun)
		}
	}
	o.Bytes, o.SHA256 = int64(len(data)), hashOf(data)
	return data, o, nil
}

// fetchBytes limits the size of a fetch response.
const fetchBytes = 8 << 20

// fetch reads batches, starting with the batch that contains the given offset. The argument named most limits the size
// of the result in bytes, but a single batch can exceed that limit.
func (b *backupJob) fetch(ctx context.Context, p partRef, at int64, most int32) (got []byte, err error) {
	err = b.requestLeader(ctx, p.topic.Name, int32(p.index), func(kadm.TopicID) kmsg.Request {
		id := b.all[p.topic.Name].ID // use the original id, so that a recreated topic is not read
		req, rt, rp := kmsg.NewPtrFetchRequest(), kmsg.NewFetchRequestTopic(), kmsg.NewFetchRequestTopicPartition()
		rp.Partition, rp.FetchOffset, rp.PartitionMaxBytes = int32(p.index), at, most
		rt.Topic, rt.TopicID, rt.Partitions = p.topic.Name, id, append(rt.Partitions, rp)
		req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.Topics = 1000, 1, most, append(req.Topics, rt)
		return req
	}, func(r kmsg.Response) error {
		resp := r.(*kmsg.FetchResponse)
		if err := kerr.ErrorForCode(resp.ErrorCode); err != nil {
			return err
		}
		if len(resp.Topics) != 1 || len(resp.Topics[0].Partitions) != 1 {
			return errNoAnswer
		}
		part := &resp.Topics[0].Partitions[0]
		got = part.RecordBatches
		if len(got) == 0 && part.ErrorCode == 0 {
			return fmt.Errorf("the leader returned no records at offset %d", at)
		}
		return kerr.ErrorForCode(part.ErrorCode)
	})
	return got, err
}
