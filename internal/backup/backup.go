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

// Source configures Backup.
type Source struct {
	Client   []kgo.Opt      // where the cluster is, and how to log in
	Topics   []string       // names, or patterns such as orders-*; none: all but __*
	Exclude  []string       // of these, names or patterns of those that are left out
	Progress func(Progress) // called once a second from one goroutine; nil: nobody
	// ObjectBytes is the size from which on an object is stored: 32 MiB. Each of four partitions has one in memory.
	ObjectBytes int
	// Patience is how long a partition may have no leader that answers, and after which a topic that is not
	// there any more counts as deleted: a minute.
	Patience time.Duration
}

// Backup stores what the place does not have yet, and then a list of all that belongs to the backup:
//
//	ask for the groups' offsets, then for the ends of all partitions
//	for each partition: take over the objects that have what the cluster has, and store the rest
//	store the list
//
// Bytes are those that were stored now. Errors: ErrUsage, ErrDamaged, and those of the cluster and the place.
func Backup(ctx context.Context, to Place, src Source) (m *Manifest, bytes int64, err error) {
	if src.ObjectBytes == 0 {
		src.ObjectBytes = 32 << 20
	}
	src.Patience = cmp.Or(src.Patience, patience)
	list, err := contents(ctx, to)
	if err != nil {
		return nil, 0, err
	}
	c, all, err := reach(ctx, src.Client, src.Patience)
	if err != nil {
		return nil, 0, err
	}
	defer c.cl.Close()
	b := &copying{cluster: c, all: all.Topics, to: to, there: objects(list), size: src.ObjectBytes, m: &Manifest{Cluster: all.Cluster, Begun: time.Now().UTC()}}
	b.m.Name = b.m.Begun.Format(timeLayout)
	if err := b.follow(ctx, backups(list)); err != nil {
		return nil, 0, err
	}
	records, err := b.plan(ctx, all, src)
	if err != nil {
		return nil, 0, err
	}
	stop := b.done.run(records, src.Progress)
	err = each(ctx, b.m.Topics, b.copy)
	stop()
	if err != nil {
		return nil, 0, fmt.Errorf("%w; what is stored stays there, and the next backup goes on from it", err)
	}
	b.m.Topics = slices.DeleteFunc(b.m.Topics, func(t Topic) bool { _, gone := b.gone.Load(t.Name); return gone })
	b.m.boundGroups()
	return b.m, b.done.bytes.Load(), b.m.store(ctx, to)
}

// copying is a backup at work.
type copying struct {
	*cluster
	all   kadm.TopicDetails // as they were at first
	to    Place
	there map[string][]Object // by objectsDir, as they were at first
	size  int
	done  meter
	ends  map[string][]int64 // where each partition is to end
	gone  sync.Map           // names of topics that were deleted meanwhile
	m     *Manifest          // whoever copies a partition owns it there; it ends where its objects do
}

// objects finds those that are whole, the newest of each partition first.
func objects(list map[string]int64) map[string][]Object {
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

// follow checks that this backup can be the newest in its place.
func (b *copying) follow(ctx context.Context, names []string) error {
	if len(names) == 0 {
		return nil
	}
	name := names[len(names)-1]
	if b.m.Name <= name {
		return fmt.Errorf("the clock is wrong, here or where backup %s was made: that one would stay the newest", name)
	}
	last, err := load(ctx, b.to, name)
	if err != nil {
		return fmt.Errorf("%w: choose another place, or delete that file", err)
	}
	if last.Cluster != b.m.Cluster {
		return usage("the place has backups of cluster %s, and this is %s: choose another place", last.Cluster, b.m.Cluster)
	}
	return nil
}

// plan fills in the manifest, without objects, and counts the records.
func (b *copying) plan(ctx context.Context, all kadm.Metadata, src Source) (records int64, err error) {
	var names []string
	system := func(name string) bool { return strings.HasPrefix(name, "__") }
	for _, t := range all.Topics.Sorted() {
		if len(t.Partitions) > 0 && !t.IsInternal && (!system(t.Topic) || slices.ContainsFunc(src.Topics, system)) {
			names = append(names, t.Topic)
		}
	}
	if names, err = choose(names, src.Topics); err != nil {
		return 0, err
	}
	for _, pattern := range src.Exclude { // A pattern without a match is no error: its topic may have been deleted.
		out, err := matching(names, pattern)
		if err != nil {
			return 0, err
		}
		names = slices.DeleteFunc(names, func(name string) bool { return slices.Contains(out, name) })
	}
	if err := b.askGroups(ctx, all, names); err != nil {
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
		if t.Configs, err = own(name, configs[name]); err != nil {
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

// offsets lists where the records of each partition begin, or end.
func (b *copying) offsets(ctx context.Context, names []string, list func(context.Context, ...string) (kadm.ListedOffsets, error)) (map[string][]int64, error) {
	if len(names) == 0 {
		return nil, nil
	}
	out := map[string][]int64{}
	err := b.again(ctx, func() error {
		all, err := list(ctx, names...)
		if err == nil {
			err = all.Error()
		}
		for _, name := range names {
			out[name] = make([]int64, len(b.all[name].Partitions))
			for i := range out[name] {
				o, ok := all.Lookup(name, int32(i))
				if out[name][i] = o.Offset; !ok && err == nil {
					err = errNoAnswer
				}
			}
		}
		return err
	})
	return out, err
}

// foreign says why a topic cannot be taken.
func foreign(topic, what string) error {
	return fmt.Errorf("topic %s uses %s, which dyno has not: leave it out by --exclude %s", topic, what, topic)
}

// own are the configs that were set on a topic, if it can be taken.
func own(topic string, all map[string]config) (map[string]string, error) {
	set := map[string]string{}
	for k, c := range all {
		if c.own {
			set[k] = c.value
		}
	}
	switch {
	case strings.Contains(all["cleanup.policy"].value, "compact"):
		return nil, foreign(topic, "compaction")
	case set[metadata.RestoreKey] != "":
		return nil, fmt.Errorf("topic %s is being restored: wait for that, or leave it out by --exclude %s", topic, topic)
	}
	return set, nil
}

// retentionDefaults returns the retention configs that were not set on the topic. Their source does not tell their
// value: Kafka reports log.retention.hours as a default.
func retentionDefaults(all map[string]config) map[string]string {
	defaults := map[string]string{}
	for _, key := range []string{retentionKey, "retention.bytes"} {
		if c := all[key]; !c.own && c.value != "" {
			defaults[key] = c.value
		}
	}
	return defaults
}

// copy completes a partition, unless its topic is deleted meanwhile.
func (b *copying) copy(ctx context.Context, p partRef) error {
	if _, gone := b.gone.Load(p.topic.Name); gone {
		return nil
	}
	err := b.reuse(ctx, p)
	if err == nil {
		err = b.add(ctx, p)
	}
	if (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.UnknownTopicID)) && b.deleted(ctx, p.topic.Name) {
		b.gone.Store(p.topic.Name, true)
		return nil
	}
	if err != nil {
		err = fmt.Errorf("copy %s from offset %d: %w", p, p.partition().End, err)
	}
	return err
}

// reuse lists the objects that are there of what the partition has now. A cluster may have lost records and got others at the same
// offsets. So it looks for the newest object that ends with a batch of the cluster, and goes back from there by what each object follows.
func (b *copying) reuse(ctx context.Context, p partRef) error {
	type spot struct {
		end  int64
		last uint64
	}
	into, there, at := p.partition(), b.there[objectsDir(p.topic, p.index)], map[spot]Object{}
	for _, o := range there {
		at[spot{o.End, o.Last}] = o
	}
	for _, last := range there {
		if last.End <= into.Start || last.End > b.ends[p.topic.Name][p.index] {
			continue
		}
		data, err := b.fetch(ctx, p, last.End-1, 1)
		if errors.Is(err, kerr.OffsetOutOfRange) {
			return nil // retention is there by now
		}
		if err != nil {
			return err
		}
		if s, _, err := next(data); err != nil || s.id() != last.Last {
			continue
		}
		var list []Object
		for o, ok := last, true; ok; o, ok = at[spot{o.Base, o.After}] {
			if list = append(list, o); o.Base <= into.Start {
				slices.Reverse(list)
				into.Objects, into.End = list, last.End
				b.done.records.Add(into.End - into.Start)
				return nil
			}
		}
	}
	return nil
}

// add stores what is missing of a partition.
func (b *copying) add(ctx context.Context, p partRef) error {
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
			return fmt.Errorf("store %s: %w", name, err)
		}
		b.done.records.Add(o.End - into.End)
		b.done.bytes.Add(o.Bytes)
		into.Objects, into.End = append(into.Objects, o), o.End
	}
	return nil
}

// deleted says whether the cluster has no such topic any more, or another one of that name.
func (b *copying) deleted(ctx context.Context, topic string) bool {
	now, err := b.adm.Metadata(ctx, topic)
	t := now.Topics[topic]
	return err == nil && (errors.Is(t.Err, kerr.UnknownTopicOrPartition) || t.Err == nil && t.ID != b.all[topic].ID)
}

// skip begins a partition anew where it begins now: retention has deleted what was to be read next.
func (b *copying) skip(ctx context.Context, p partRef) error {
	start, err := b.offset(ctx, p.topic.Name, int32(p.index), startOffset)
	if err != nil {
		return err
	}
	into := p.partition()
	if start <= into.End {
		return fmt.Errorf("the cluster has lost records: it begins at %d and has no offset %d", start, into.End)
	}
	*into = Partition{Start: start, End: start}
	return nil
}

// read fetches the next batches of a partition until they are large enough for an object, or all.
func (b *copying) read(ctx context.Context, p partRef) (data []byte, o Object, err error) {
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
			var s stored
			if s, got, err = next(got); errors.Is(err, errCut) {
				break // as brokers end an answer
			}
			if err != nil {
				return nil, o, err
			}
			if s.end <= o.End {
				continue
			}
			what := s.foreign()
			if s.base > o.End || s.base < o.End && o.End > into.Start { // only where the partition begins may it be within a batch
				what = "compaction"
			}
			if what != "" {
				return nil, o, foreign(p.topic.Name, what)
			}
			if o.Base < 0 {
				o.Base = s.base
			}
			data, o.End, o.MaxMS, o.Last = append(data, s.raw...), s.end, max(o.MaxMS, s.MaxTimestampMS), s.id()
		}
		if o.End == begun {
			return nil, o, fmt.Errorf("the leader gives no whole batch with offset %d", begun)
		}
	}
	o.Bytes, o.SHA256 = int64(len(data)), hashOf(data)
	return data, o, nil
}

// fetchBytes bounds one answer.
const fetchBytes = 8 << 20

// fetch reads batches from the one that holds offset at on: at most so many bytes, or one batch.
func (b *copying) fetch(ctx context.Context, p partRef, at int64, most int32) (got []byte, err error) {
	err = b.ask(ctx, p.topic.Name, int32(p.index), func(kadm.TopicID) kmsg.Request {
		id := b.all[p.topic.Name].ID // another one of that name is another topic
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
		if got = part.RecordBatches; len(got) == 0 && part.ErrorCode == 0 {
			return fmt.Errorf("the leader gives no records at offset %d", at)
		}
		return kerr.ErrorForCode(part.ErrorCode)
	})
	return got, err
}
