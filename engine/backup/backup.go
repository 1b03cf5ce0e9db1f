package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/metadata"
	"dyno/internal/paging"
	"dyno/internal/sleep"
)

// Source describes the cluster and the topics that Backup copies.
type Source struct {
	Client   []kgo.Opt      // broker addresses and authentication
	Topics   []string       // names or patterns such as orders-*; if empty, all topics that do not begin with __
	Exclude  []string       // names or patterns of topics to leave out, even if Topics selects them
	Progress func(Progress) // optional; called once a second from one goroutine
	Check    Check          // the default is CheckPrevious
	Warn     func(string)   // optional; called at the end for each damaged object, even if it was repaired
	// ObjectBytes is the target size of each stored object. The default is 32 MiB. Each of the four copy workers holds
	// one object in memory.
	ObjectBytes int
	// RetryTimeout is how long requests are retried while a partition has no reachable leader. A topic that is missing
	// for this long counts as deleted. It also limits the wait for open transactions. The default is one minute.
	RetryTimeout time.Duration
}

// selects reports whether the backup is meant to hold a topic.
func (s *Source) selects(topic string) bool {
	system := func(name string) bool { return strings.HasPrefix(name, "__") }
	matches := func(pattern string) bool {
		ok, _ := path.Match(pattern, topic) // chooseTopics reports a malformed pattern
		return ok
	}
	if system(topic) && !slices.ContainsFunc(s.Topics, system) {
		return false
	}
	included := len(s.Topics) == 0 || slices.ContainsFunc(s.Topics, matches)
	return included && !slices.ContainsFunc(s.Exclude, matches)
}

// Backup stores the records that the backup location does not have yet, and then writes the backup's manifest:
//
//	fetch the ACLs and the quotas, and look for topics that the user may not describe
//	fetch the groups' offsets, then the last stable offsets of all partitions
//	check the objects of the previous backup, and repair those that are damaged
//	for each partition: reuse the intact objects that match the cluster's log, and store the other committed records
//	store the manifest
//
// It returns the manifest and the number of bytes stored by this call. It fails with ErrUsage, or with an error from
// the cluster or the backup location.
func Backup(ctx context.Context, to Place, src Source) (m *Manifest, bytes int64, err error) {
	src.ObjectBytes = cmp.Or(src.ObjectBytes, 32<<20)
	src.RetryTimeout = cmp.Or(src.RetryTimeout, defaultRetryTimeout)
	if !slices.Contains([]Check{"", CheckPrevious, CheckAll, CheckNone}, src.Check) {
		return nil, 0, usage("--check %s: want previous, all or none", src.Check)
	}
	list, err := listObjects(ctx, to)
	if err != nil {
		return nil, 0, err
	}
	c, all, err := connect(ctx, src.Client, src.RetryTimeout)
	if err != nil {
		return nil, 0, err
	}
	defer c.cl.Close()
	b := &backupJob{cluster: c, all: all.Topics, size: src.ObjectBytes,
		m: &Manifest{Cluster: all.Cluster, Begun: time.Now().UTC()}}
	b.m.Name = b.m.Begun.Format(timeLayout)
	b.objects = newInventory(to, list, &b.done)
	b.objects.sizesOnly = src.Check == CheckNone
	defer func() { b.warnOfDamage(src.Warn, err == nil) }()
	if err := b.checkPrevious(ctx, backupNames(list)); err != nil {
		return nil, 0, err
	}
	if err := b.fetchAccess(ctx); err != nil {
		return nil, 0, err
	}
	if err := b.findDeniedTopics(ctx, &src); err != nil {
		return nil, 0, err
	}
	records, err := b.plan(ctx, all, src)
	if err != nil {
		return nil, 0, err
	}
	stop := b.done.run(records, src.Progress)
	if err = b.repairBackups(ctx, backupNames(list), &src); err == nil {
		b.existing = indexObjects(list)
		err = forEachPartition(ctx, b.m.Topics, b.copy)
	}
	stop()
	if err != nil {
		return nil, 0, fmt.Errorf("%w; the objects stored so far are kept, and the next backup resumes from them", err)
	}
	b.m.Topics = slices.DeleteFunc(b.m.Topics, func(t Topic) bool {
		_, gone := b.deletedTopics.Load(t.Name)
		if gone {
			b.m.lack("the topic %s, which was deleted during the backup", t.Name)
		}
		return gone
	})
	b.m.boundGroups()
	return b.m, b.done.bytes.Load(), b.m.store(ctx, to)
}

// backupJob is the state of a running backup.
type backupJob struct {
	*cluster
	all      kadm.TopicDetails // the topics at the start of the backup
	objects  *inventory
	existing map[string][]Object // objects stored before the copy began, by partition directory
	size     int
	done     meter
	starts   map[string][]int64 // log start at the beginning, by topic and partition
	ends     map[string][]int64 // end offset to copy up to, by topic and partition
	// unstableEnds holds the high watermark of each partition in which a transaction stayed open, by topic.
	unstableEnds map[string]map[int]int64
	previous     Manifest // the newest backup with an intact manifest, if any
	authorizes   bool     // the cluster checks ACLs
	// tombstoneLife holds each topic's delete.retention.ms, or 0 if the config is unknown.
	tombstoneLife map[string]time.Duration
	deletedTopics sync.Map // names of the topics deleted during the backup
	// Each Partition in the manifest is owned by the worker that copies it. Partition.End advances as the worker adds
	// objects.
	m *Manifest
}

// indexObjects groups the objects in a listing of the backup location by partition directory, oldest first.
func indexObjects(list map[string]int64) map[string][]Object {
	there := map[string][]Object{}
	for _, name := range slices.Sorted(maps.Keys(list)) {
		var o Object
		if dir, short := path.Split(name); o.UnmarshalText([]byte(short)) == nil {
			there[dir] = append(there[dir], o)
		}
	}
	for _, some := range there {
		slices.SortStableFunc(some, func(x, y Object) int { return cmp.Compare(x.End, y.End) })
	}
	return there
}

// checkPrevious checks that the newest existing backup is older than the new backup and comes from the same cluster.
// It skips backups whose manifests are beyond repair.
func (b *backupJob) checkPrevious(ctx context.Context, names []string) error {
	for _, name := range slices.Backward(names) {
		if b.m.Name <= name {
			return fmt.Errorf("existing backup %s is not dated in the past: check the clocks of this machine and of "+
				"the machine that made that backup", name)
		}
		f, err := inspectManifest(ctx, b.objects.at, b.objects.list, name)
		switch {
		case errors.Is(err, errNewerFormat):
			return fmt.Errorf("%w; use that version, or choose another location", err)
		case err != nil:
			return err
		case f.m == nil:
			continue
		case f.m.Cluster != b.m.Cluster:
			return usage("the location has backups of cluster %s, but this is cluster %s: choose another location",
				f.m.Cluster, b.m.Cluster)
		}
		b.previous = *f.m
		break
	}
	return nil
}

// chooseTopics returns the sorted names of the topics to back up.
func (b *backupJob) chooseTopics(src *Source) (names []string, err error) {
	included := Source{Topics: src.Topics}
	for name, t := range b.all {
		if !t.IsInternal && included.selects(name) {
			names = append(names, name)
		}
	}
	if names, err = selectTopics(names, src.Topics); err != nil {
		if b.authorizes {
			err = fmt.Errorf("%w, or no ACL lets this user describe it", err)
		}
		return nil, err
	}
	// An exclude pattern need not match any topic, because the topic might have been deleted.
	for _, pattern := range src.Exclude {
		if _, err := matching(names, pattern); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		t := b.all[name]
		if src.selects(name) && len(t.Partitions) == 0 {
			b.m.lack("the topic %s, for which the cluster lists no partitions: %v", name, t.Err)
		}
		return !src.selects(name) || len(t.Partitions) == 0
	}), nil
}

// plan fills in the topics and the groups of the manifest, without objects. It returns the number of records to copy.
func (b *backupJob) plan(ctx context.Context, all kadm.Metadata, src Source) (records int64, err error) {
	names, err := b.chooseTopics(&src)
	if err != nil {
		return 0, err
	}
	if err := b.fetchGroups(ctx, all, names); err != nil {
		return 0, err
	}
	if b.starts, err = b.offsets(ctx, names, b.adm.ListStartOffsets); err != nil {
		return 0, err
	}
	if err := b.awaitStable(ctx, names); err != nil {
		return 0, err
	}
	configs, err := b.describe(ctx, names...)
	if err != nil {
		return 0, err
	}
	b.tombstoneLife = map[string]time.Duration{}
	for _, name := range names {
		d := all.Topics[name]
		t := Topic{Name: name, ID: topicID(d.ID), Partitions: make([]Partition, len(d.Partitions))}
		if t.Configs, err = explicitConfigs(name, configs[name]); err != nil {
			return 0, err
		}
		t.Defaults = retentionDefaults(configs[name])
		if open := b.unstableEnds[name]; len(open) > 0 {
			b.m.lack("the transactions that stayed open in the partitions %v of topic %s",
				slices.Sorted(maps.Keys(open)), name)
		}
		ms, _ := strconv.ParseInt(configs[name][tombstonesKey].value, 10, 32) // a larger value is capped at 24 days
		b.tombstoneLife[name] = time.Duration(ms) * time.Millisecond
		for i := range t.Partitions {
			t.Replicas = max(t.Replicas, len(d.Partitions[int32(i)].Replicas))
			t.Partitions[i] = Partition{Start: b.starts[name][i], End: b.starts[name][i]}
			records += b.ends[name][i] - b.starts[name][i]
		}
		b.m.Topics = append(b.m.Topics, t)
	}
	return records, nil
}

// topicID returns the value of Topic.ID.
func topicID(id kadm.TopicID) string { return fmt.Sprintf("%x", id[:]) }

// stableWaitMax limits how long a backup waits for open transactions.
const stableWaitMax = 15 * time.Second

// awaitStable sets b.ends to the last stable offsets. The groups' offsets may come from a committed transaction whose
// records follow the start of another, open transaction. A restore would then skip the input of those records without
// having the records. So awaitStable waits until the transactions that are open now have ended. If they do not end
// in time, it sets b.unstableEnds.
func (b *backupJob) awaitStable(ctx context.Context, names []string) error {
	written, err := b.offsets(ctx, names, b.adm.ListEndOffsets)
	if err != nil {
		return err
	}
	for begun := time.Now(); ; {
		if b.ends, err = b.offsets(ctx, names, b.adm.ListCommittedOffsets); err != nil {
			return err
		}
		b.unstableEnds = map[string]map[int]int64{}
		for name, ends := range b.ends {
			open := map[int]int64{}
			for i, end := range ends {
				if end < written[name][i] {
					open[i], b.unstableEnds[name] = written[name][i], open
				}
			}
		}
		if len(b.unstableEnds) == 0 || time.Since(begun) > min(b.retryTimeout, stableWaitMax) ||
			!sleep.For(ctx, retryInterval) {
			break
		}
	}
	// The marker of a transaction whose group offsets are in the backup may have arrived during the wait.
	if written, err = b.offsets(ctx, slices.Sorted(maps.Keys(b.unstableEnds)), b.adm.ListEndOffsets); err != nil {
		return err
	}
	for name, open := range b.unstableEnds {
		for i := range open {
			open[i] = written[name][i]
		}
	}
	return ctx.Err()
}

// offsets calls the list callback, with retries, and returns the start or end offset of each partition, by topic.
func (b *backupJob) offsets(ctx context.Context, names []string,
	list func(context.Context, ...string) (kadm.ListedOffsets, error)) (map[string][]int64, error) {
	out := map[string][]int64{}
	size := func(name string) int { return len(name) + len(b.all[name].Partitions)*paging.PartitionBytes }
	for page := range paging.Split(names, size) {
		if err := b.retry(ctx, func() error {
			all, err := list(ctx, page...)
			if err == nil {
				err = all.Error()
			}
			for _, name := range page {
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
		}); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// explicitConfigs returns the configs that were set on a topic, and the cleanup policy of a compacted topic even if
// that policy is the cluster's default. It fails if the topic cannot be backed up.
func explicitConfigs(topic string, all map[string]config) (map[string]string, error) {
	set := map[string]string{}
	for k, c := range all {
		if c.explicit || k == policyKey && hasPolicy(c.value, "compact") {
			set[k] = c.value
		}
	}
	if set[metadata.RestoreKey] != "" {
		return nil, fmt.Errorf(
			"topic %s is being restored: wait for the restore to finish, or skip it with --exclude %s", topic, topic)
	}
	return set, nil
}

// retentionDefaults returns the retention configs that the topic inherits as defaults. Such a default can differ
// between clusters, because Kafka reports a value that comes from log.retention.hours as a default.
func retentionDefaults(all map[string]config) map[string]string {
	defaults := map[string]string{}
	keys := []string{retentionKey, "retention.bytes"}
	if hasPolicy(all[policyKey].value, "compact") {
		keys = append(keys, tombstonesKey, "min.compaction.lag.ms", "max.compaction.lag.ms")
	}
	for _, key := range keys {
		if c := all[key]; !c.explicit && c.value != "" {
			defaults[key] = c.value
		}
	}
	return defaults
}

// The copy method backs up one partition.
func (b *backupJob) copy(ctx context.Context, p partRef) error {
	c := &partitionCopy{job: b, partRef: p, end: b.ends[p.topic.Name][p.index], counted: p.partition().Start}
	if err := b.unlessDeleted(ctx, p.topic.Name, func() error { return c.run(ctx) }); err != nil {
		return fmt.Errorf("failed to copy %s from offset %d: %w", p, p.partition().End, err)
	}
	return nil
}

// unlessDeleted calls a function that reads a topic. It skips the call, or ignores its failure, if the topic is deleted
// during the backup.
func (b *backupJob) unlessDeleted(ctx context.Context, topic string, read func() error) error {
	if _, gone := b.deletedTopics.Load(topic); gone {
		return nil
	}
	err := read()
	if (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)) &&
		b.isDeleted(ctx, topic) {
		b.deletedTopics.Store(topic, true)
		return nil
	}
	return err
}

// isDeleted reports whether the topic was deleted, or replaced by a new topic of the same name.
func (b *backupJob) isDeleted(ctx context.Context, topic string) bool {
	now, err := b.adm.Metadata(ctx, topic)
	if err != nil {
		return false
	}
	t := now.Topics[topic]
	replaced := t.Err == nil && t.ID != b.all[topic].ID
	return errors.Is(t.Err, kerr.UnknownTopicOrPartition) || replaced
}
