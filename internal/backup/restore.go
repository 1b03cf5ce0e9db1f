package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/metadata"
)

// Target configures Restore.
type Target struct {
	Client   []kgo.Opt
	Backup   string            // its name; empty: the newest
	Topics   []string          // names, or patterns; none: all
	Replicas int               // of each partition; 0: as it had, but no more than there are nodes
	Configs  map[string]string // in place of what the topics had; an empty value leaves one out
	Progress func(Progress)    // called once a second from one goroutine; nil: nobody
}

// Restored is what a restore has done.
type Restored struct {
	Backup     string
	Topics     []string
	Partitions int
	Records    int64 // counted by offsets, also those that were there from a restore that was cut off
	Bytes      int64 // written now
	Groups     int
	Notes      []string // what the user should know of single topics
}

// Restore makes the topics of a backup in a dyno cluster that lacks them:
//
//	check that every object is there and has its size, and that no topic or active group is in the way
//	make all topics, closed to everybody else by metadata.RestoreKey
//	commit the groups' offsets
//	for each partition: from its log end on, write the batches at their offsets; move the log start
//	open all topics
//
// Where it is cut off, the topics stay closed, and the same call goes on. Errors: ErrUsage, ErrDamaged, and those of the
// cluster and the place.
func Restore(ctx context.Context, from Place, to Target) (*Restored, error) {
	if _, ok := to.Configs[metadata.RestoreKey]; ok {
		return nil, usage("%s is not yours to set: it keeps clients out until the topics are whole", metadata.RestoreKey)
	}
	r := &restoring{from: from, to: to}
	if err := r.choose(ctx); err != nil {
		return nil, err
	}
	c, all, err := reach(ctx, to.Client, patience)
	if err != nil {
		return nil, err
	}
	defer c.cl.Close()
	r.cluster = c
	if err := r.findMade(ctx, all); err != nil {
		return nil, err
	}
	r.m.boundGroups()
	if err := r.checkGroups(ctx); err != nil {
		return nil, err
	}
	parts, records, _ := r.m.Totals()
	err = r.create(ctx, all)
	if err == nil {
		err = r.commitGroups(ctx)
	}
	if err == nil {
		stop := r.done.run(records, to.Progress)
		err = each(ctx, r.m.Topics, r.write)
		stop()
	}
	if err == nil {
		err = r.open(ctx)
	}
	if err != nil && len(r.made) > 0 {
		err = fmt.Errorf("%w; topics that are not whole stay closed until a restore with --backup %s completes them, or you delete them", err, r.m.Name)
	}
	if err != nil {
		return nil, err
	}
	return &Restored{r.m.Name, r.m.names(), parts, records, r.done.bytes.Load(), r.groups, r.notes}, nil
}

// choose loads the backup that is asked for, with the topics that are, and compares it with what is there.
func (r *restoring) choose(ctx context.Context) error {
	list, err := contents(ctx, r.from)
	if err != nil {
		return err
	}
	names := backups(list)
	switch {
	case len(names) == 0 && len(list) > 0:
		return fmt.Errorf("%w: it is not finished: run dyno backup again", ErrDamaged)
	case len(names) == 0:
		return usage("there is no backup")
	case r.to.Backup != "" && !slices.Contains(names, r.to.Backup):
		return usage("there is no backup %s; the newest is %s", r.to.Backup, names[len(names)-1])
	}
	r.m, err = load(ctx, r.from, cmp.Or(r.to.Backup, names[len(names)-1]))
	if errors.Is(err, ErrDamaged) && len(names) > 1 {
		err = fmt.Errorf("%w; --backup takes another one: there are %s", err, strings.Join(names, ", "))
	}
	if err != nil {
		return err
	}
	topics := r.m.names()
	if len(r.to.Topics) == 0 {
		r.noteOthers(list, topics)
	}
	if topics, err = choose(topics, r.to.Topics); err != nil {
		return fmt.Errorf("backup %s: %w%s", r.m.Name, err, r.otherBackup(ctx, names))
	}
	r.m.Topics = slices.DeleteFunc(r.m.Topics, func(t Topic) bool { return !slices.Contains(topics, t.Name) })
	for _, t := range r.m.Topics {
		for i, p := range t.Partitions {
			for _, o := range p.Objects {
				name := objectsDir(&t, i) + o.String()
				if size, ok := list[name]; !ok {
					return fmt.Errorf("%w: %s is missing", ErrDamaged, name)
				} else if size != o.Bytes {
					return fmt.Errorf("%w: %s has %d bytes, not %d", ErrDamaged, name, size, o.Bytes)
				}
			}
		}
	}
	return nil
}

// otherBackup returns a hint that names the newest backup that has all topics asked for, or "".
func (r *restoring) otherBackup(ctx context.Context, backups []string) string {
	for _, name := range slices.Backward(backups) {
		m, err := load(ctx, r.from, name)
		if err == nil {
			_, err = choose(m.names(), r.to.Topics)
		}
		if err == nil {
			return fmt.Sprintf("; --backup %s has what --topic names", name)
		}
	}
	return ""
}

// noteOthers names topics that the place has records of, and the backup has not.
func (r *restoring) noteOthers(list map[string]int64, topics []string) {
	others := map[string]bool{}
	for name := range list {
		if rest, ok := strings.CutPrefix(name, recordsDir); ok {
			topic, _, _ := strings.Cut(rest, "/")
			others[topic] = true
		}
	}
	for _, t := range topics {
		delete(others, t)
	}
	if len(others) > 0 {
		r.notes = append(r.notes, fmt.Sprintf("backup %s is without these topics, of which others there may have records: %s; --backup takes another one",
			r.m.Name, strings.Join(slices.Sorted(maps.Keys(others)), ", ")))
	}
}

// restoring is a restore at work.
type restoring struct {
	*cluster
	from   Place
	to     Target
	m      *Manifest
	done   meter
	groups int
	made   map[string]bool // which topics are there
	notes  []string
}

// findMade finds the topics that a restore of this backup has made and not finished. Any other topic of the backup is in the way, unless
// that restore had opened it before it was cut off.
func (r *restoring) findMade(ctx context.Context, all kadm.Metadata) error {
	r.made = map[string]bool{}
	var there, whole []string
	for _, t := range r.m.Topics {
		if all.Topics.Has(t.Name) {
			there = append(there, t.Name)
		}
	}
	configs, err := r.describe(ctx, there...)
	if err != nil {
		return err
	}
	for _, name := range there {
		switch source := configs[name][metadata.RestoreKey].value; source {
		case r.m.Name:
			r.made[name] = true
		case "":
			whole = append(whole, name)
		default:
			return fmt.Errorf("topic %s is half restored from backup %s: go on with --backup %s, or delete it", name, source, source)
		}
	}
	opened, err := r.opened(ctx, whole)
	if err != nil {
		return err
	}
	if !opened {
		return fmt.Errorf("the cluster has these topics already: %s; delete them, or choose others by --topic", strings.Join(whole, ", "))
	}
	for _, name := range whole {
		r.notes = append(r.notes, fmt.Sprintf("topic %s was there and is left as it is", name))
	}
	r.m.Topics = slices.DeleteFunc(r.m.Topics, func(t Topic) bool { return slices.Contains(whole, t.Name) })
	return nil
}

// opened says whether a restore that was cut off may have opened these topics: it opens all in order, once they are made and whole.
func (r *restoring) opened(ctx context.Context, topics []string) (bool, error) {
	if len(topics) > 0 && (len(r.made) == 0 || len(r.made)+len(topics) < len(r.m.Topics)) {
		return false, nil
	}
	for i, name := range topics {
		t := &r.m.Topics[i]
		if t.Name != name {
			return false, nil
		}
		for j, p := range t.Partitions {
			if end, err := r.offset(ctx, name, int32(j), endOffset); err != nil || end < p.End {
				return false, err
			}
		}
	}
	return true, nil
}

// create makes the topics that are missing, once the cluster has said of each that it can. They get as many replicas as they had, but no
// more than there are nodes.
func (r *restoring) create(ctx context.Context, all kadm.Metadata) error {
	replicas := func(t *Topic) int { return cmp.Or(r.to.Replicas, min(t.Replicas, len(all.Brokers))) }
	for i := range r.m.Topics {
		t := &r.m.Topics[i]
		if r.made[t.Name] {
			if err := r.adapt(ctx, t.Name, len(all.Topics[t.Name].Partitions[0].Replicas)); err != nil {
				return err
			}
			continue
		}
		if err := r.topic(ctx, r.adm.ValidateCreateTopics, t, replicas(t)); err != nil {
			return err
		}
	}
	for i := range r.m.Topics {
		t := &r.m.Topics[i]
		if !r.made[t.Name] {
			if err := r.topic(ctx, r.adm.CreateTopics, t, replicas(t)); err != nil {
				return err
			}
			r.made[t.Name] = true
		}
		if err := r.again(ctx, func() error { return r.refresh(ctx, t.Name) }); err != nil {
			return fmt.Errorf("find topic %s: %w", t.Name, err)
		}
	}
	return nil
}

// topic makes one topic, or asks whether that can be.
func (r *restoring) topic(ctx context.Context, do func(context.Context, int32, int16, map[string]*string, ...string) (kadm.CreateTopicResponses, error),
	t *Topic, replicas int,
) error {
	all, err := do(ctx, int32(len(t.Partitions)), int16(replicas), r.configs(t, replicas), t.Name)
	if one := all[t.Name]; err == nil && one.Err != nil {
		err = fmt.Errorf("%w %s", one.Err, one.ErrMessage)
	}
	if err != nil {
		err = fmt.Errorf("make topic %s: %w", t.Name, err)
	}
	if errors.Is(err, kerr.InvalidConfig) {
		err = fmt.Errorf("%w; --config KEY=VALUE replaces a config, --config KEY= leaves it out", err)
	}
	return err
}

// configs are those that a topic is made with.
func (r *restoring) configs(t *Topic, replicas int) map[string]*string {
	set := map[string]*string{metadata.RestoreKey: &r.m.Name}
	for k, v := range t.Configs {
		if n, err := strconv.Atoi(v); k == metadata.MinInsyncKey && err == nil && n > replicas {
			v = strconv.Itoa(replicas) // or nobody could write to it
		}
		set[k] = &v
	}
	for k, v := range r.to.Configs {
		if set[k] = &v; v == "" {
			delete(set, k)
		}
	}
	return set
}

// adapt sets the configs that the user asks for on a half restored topic. Another number of replicas is refused.
func (r *restoring) adapt(ctx context.Context, topic string, replicas int) error {
	if r.to.Replicas != 0 && r.to.Replicas != replicas {
		return usage("topic %s was made with %d replicas: delete it to get %d", topic, replicas, r.to.Replicas)
	}
	var ops []kadm.AlterConfig
	for k, v := range r.to.Configs {
		op := kadm.SetConfig
		if v == "" {
			op = kadm.DeleteConfig
		}
		ops = append(ops, kadm.AlterConfig{Op: op, Name: k, Value: &v})
	}
	if len(ops) == 0 {
		return nil
	}
	if err := r.again(ctx, func() error { return r.alter(ctx, topic, ops) }); err != nil {
		return fmt.Errorf("set the configs of topic %s: %w", topic, err)
	}
	return nil
}

// open gives all topics to their users.
func (r *restoring) open(ctx context.Context) error {
	for i := range r.m.Topics {
		t := &r.m.Topics[i]
		ops, err := r.retention(ctx, t)
		if err != nil {
			return err
		}
		ops = append(ops, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: metadata.RestoreKey})
		if err := r.again(ctx, func() error { return r.alter(ctx, t.Name, ops) }); err != nil {
			return fmt.Errorf("open topic %s: %w", t.Name, err)
		}
	}
	return nil
}

func (r *restoring) alter(ctx context.Context, topic string, ops []kadm.AlterConfig) error {
	all, err := r.adm.AlterTopicConfigs(ctx, ops, topic)
	if err != nil {
		return err
	}
	one, err := all.On(topic, nil)
	if err == nil {
		err = one.Err
	}
	return err
}

const retentionKey = "retention.ms"

// retention returns the changes that keep the records of a restored topic: the old cluster's defaults where the new
// cluster has other values, and no time limit if the backup is so old that a partition would lose all its records at
// once. A config that the user has named stays as it is.
func (r *restoring) retention(ctx context.Context, t *Topic) (ops []kadm.AlterConfig, err error) {
	var all map[string]map[string]config
	err = r.again(ctx, func() (err error) { // The broker that is asked may not know the topic yet.
		all, err = r.describe(ctx, t.Name)
		return err
	})
	if err != nil {
		return nil, err
	}
	set, configs := map[string]string{}, all[t.Name]
	for key, value := range t.Defaults {
		if _, named := r.to.Configs[key]; !named && configs[key].value != value {
			set[key] = value
		}
	}
	keep := cmp.Or(set[retentionKey], configs[retentionKey].value)
	if r.to.Configs[retentionKey] == "" && t.expires(keep) {
		set[retentionKey] = "-1"
		r.notes = append(r.notes, fmt.Sprintf("topic %s keeps its records for ever, as %s=%s would delete all records "+
			"of a partition now: set it again once they are read", t.Name, retentionKey, keep))
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		ops = append(ops, kadm.AlterConfig{Op: kadm.SetConfig, Name: key, Value: kadm.StringPtr(set[key])})
	}
	return ops, nil
}

// expires reports whether this value of retention.ms deletes all records of some partition now.
func (t *Topic) expires(retentionMS string) bool {
	ms, err := strconv.ParseInt(retentionMS, 10, 64)
	oldest := time.Now().UnixMilli() - ms
	return err == nil && ms >= 0 && slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		return p.newest() >= 0 && p.newest() < oldest
	})
}

// newest is the largest timestamp in a partition, -1 without one.
func (p *Partition) newest() (ms int64) {
	ms = -1
	for _, o := range p.Objects {
		ms = max(ms, o.MaxMS)
	}
	return ms
}
