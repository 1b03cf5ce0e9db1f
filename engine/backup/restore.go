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
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/metadata"
)

// Target describes the cluster that Restore writes to, and what to restore.
type Target struct {
	Client   []kgo.Opt
	Backup   string            // name of the backup; empty selects the newest
	Topics   []string          // names or patterns; empty selects all topics
	Replicas int               // replication factor; if 0, the original factor, capped at the number of nodes
	Configs  map[string]string // overrides of the topics' configs; an empty value removes the config
	Progress func(Progress)    // optional; called once a second from one goroutine
	// AccessOnly restores only the ACLs and the quotas, even if the cluster already has some.
	AccessOnly bool
}

// Restored summarises a finished restore.
type Restored struct {
	Backup     string
	Topics     []string
	Partitions int
	Records    int64 // computed from offsets; includes records written by an earlier, interrupted restore
	Bytes      int64 // bytes written by this call of Restore
	Groups     int
	Notes      []string // messages for the user about individual topics, ACLs, quotas and users
}

// Restore recreates the topics of a backup in a dyno cluster that does not have these topics yet:
//
//	check that every object exists with the right size, and that no topic or active group conflicts
//	check that the cluster's level supports the topics
//	create all topics, closed to other clients by metadata.RestoreKey
//	commit the groups' offsets
//	for each partition: append the missing batches at their original offsets, then move the log start
//	open all topics
//	unless topics were selected: restore the ACLs and the quotas
//
// If Restore is interrupted, the topics stay closed, and calling it again with the same arguments resumes the restore.
// It fails with ErrUsage, ErrDamaged, or an error from the cluster or the backup location.
func Restore(ctx context.Context, from Place, to Target) (*Restored, error) {
	if _, ok := to.Configs[metadata.RestoreKey]; ok {
		return nil, usage("config %s is reserved: it keeps clients out until the topics are fully restored",
			metadata.RestoreKey)
	}
	hasTopicOptions := len(to.Topics) > 0 || len(to.Configs) > 0 || to.Replicas != 0
	if to.AccessOnly && hasTopicOptions {
		return nil, usage("--access-only excludes --topic, --config and --replication-factor")
	}
	r := &restoreJob{from: from, to: to}
	if err := r.selectBackup(ctx); err != nil {
		return nil, err
	}
	c, all, err := connect(ctx, to.Client, defaultRetryTimeout)
	if err != nil {
		return nil, err
	}
	defer c.cl.Close()
	r.cluster, r.clusterID = c, all.Cluster
	if err := r.findUnfinished(ctx, all); err != nil {
		return nil, err
	}
	r.m.boundGroups()
	if err := r.checkGroups(ctx); err != nil {
		return nil, err
	}
	if err := r.checkLevel(); err != nil {
		return nil, err
	}
	r.notes = append(r.notes, r.m.Warnings()...)
	parts, records, _ := r.m.Totals()
	err = r.create(ctx, all)
	if err == nil {
		err = forEach(ctx, commitWorkers, r.m.Groups, r.commitGroup)
	}
	if err == nil {
		stop := r.done.run(records, to.Progress)
		err = forEachPartition(ctx, r.m.Topics, r.write)
		stop()
	}
	if err == nil {
		err = r.open(ctx)
	}
	if errors.Is(err, ErrDamaged) {
		err = fmt.Errorf("%w; %s", err, damageAdvice)
	}
	if err != nil && len(r.created) > 0 {
		err = fmt.Errorf("%w; incomplete topics stay closed until you resume the restore with --backup %s or "+
			"delete them", err, r.m.Name)
	}
	if err == nil && len(to.Topics) == 0 {
		err = r.restoreAccess(ctx)
	}
	if err != nil {
		return nil, err
	}
	if r.noPlaceholders.Load() {
		r.notes = append(r.notes, fmt.Sprintf("transaction markers need cluster level %d and were left out, so some "+
			"clients reach the end of a partition only after its next record: to avoid that, run dyno cluster upgrade "+
			"before a restore", metadata.LevelBudgets))
	}
	return &Restored{r.m.Name, r.m.names(), parts, records, r.done.bytes.Load(), len(r.m.Groups), r.notes}, nil
}

// selectBackup loads the requested manifest, restricts it to the requested topics, and checks that their objects exist.
func (r *restoreJob) selectBackup(ctx context.Context) error {
	list, err := listObjects(ctx, r.from)
	if err != nil {
		return err
	}
	name, err := chooseBackup(list, r.to.Backup)
	if err != nil {
		return err
	}
	names := backupNames(list)
	r.m, err = loadManifest(ctx, r.from, list, name)
	if errors.Is(err, ErrDamaged) && len(names) > 1 {
		err = fmt.Errorf("%w; choose another backup with --backup (available: %s)", err, strings.Join(names, ", "))
	}
	if err != nil {
		return err
	}
	if r.to.AccessOnly {
		r.m.Topics = nil
		return nil
	}
	topics := r.m.names()
	if len(r.to.Topics) == 0 {
		r.noteOthers(list, topics)
	}
	if topics, err = selectTopics(topics, r.to.Topics); err != nil {
		return fmt.Errorf("backup %s: %w%s", r.m.Name, err, r.otherBackup(ctx, list))
	}
	r.m.Topics = slices.DeleteFunc(r.m.Topics, func(t Topic) bool { return !listed(topics, t.Name) })
	for _, o := range objectRefs(r.m.Topics) {
		if err := o.checkListed(list); err != nil {
			return fmt.Errorf("%w; %s", err, damageAdvice)
		}
	}
	return nil
}

const damageAdvice = "dyno backup repairs objects from the source cluster, and dyno backup verify --all finds the " +
	"intact backups"

// otherBackup returns a hint that names the newest backup that has all requested topics, or "" if no backup has them.
func (r *restoreJob) otherBackup(ctx context.Context, list map[string]int64) string {
	for _, name := range slices.Backward(backupNames(list)) {
		m, err := loadManifest(ctx, r.from, list, name)
		if err == nil {
			_, err = selectTopics(m.names(), r.to.Topics)
		}
		if err == nil {
			return fmt.Sprintf("; --backup %s has the requested topics", name)
		}
	}
	return ""
}

// noteOthers adds a note about topics that have objects in the backup location but are not in the selected backup.
func (r *restoreJob) noteOthers(list map[string]int64, topics []string) {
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
		r.notes = append(r.notes, fmt.Sprintf(
			"backup %s lacks these topics, which other backups may contain: %s; choose another backup with --backup",
			r.m.Name, strings.Join(slices.Sorted(maps.Keys(others)), ", ")))
	}
}

// restoreJob is the state of a running restore.
type restoreJob struct {
	*cluster
	from    Place
	to      Target
	m       *Manifest
	done    meter
	created map[string]bool // the topics that this restore or an interrupted attempt has created
	notes   []string

	clusterID      string
	noPlaceholders atomic.Bool // the cluster has refused a placeholder
}

// findUnfinished finds the topics that an interrupted restore of this backup left unavailable to clients. If any other
// topic of the backup exists in the cluster, that is a conflict, unless the interrupted restore had already opened the
// topic to clients.
func (r *restoreJob) findUnfinished(ctx context.Context, all kadm.Metadata) error {
	r.created = map[string]bool{}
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
		switch source := metadata.RestoredBackup(configs[name][metadata.RestoreKey].value); source {
		case r.m.Name:
			r.created[name] = true
		case "":
			whole = append(whole, name)
		default:
			return fmt.Errorf("topic %s is partially restored from backup %s: resume with --backup %s, or delete "+
				"the topic", name, source, source)
		}
	}
	opened, err := r.wereOpened(ctx, whole)
	if err != nil {
		return err
	}
	if !opened {
		return fmt.Errorf("the cluster has these topics already: %s; delete them, or choose other topics with --topic",
			strings.Join(whole, ", "))
	}
	for _, name := range whole {
		r.notes = append(r.notes, fmt.Sprintf("topic %s already exists and was left unchanged", name))
	}
	r.m.Topics = slices.DeleteFunc(r.m.Topics, func(t Topic) bool { return slices.Contains(whole, t.Name) })
	return nil
}

// wereOpened reports whether an interrupted restore could have completed the given topics and opened them to clients. A
// restore opens topics in manifest order, and only after all topics are complete.
func (r *restoreJob) wereOpened(ctx context.Context, topics []string) (bool, error) {
	if len(topics) > 0 && (len(r.created) == 0 || len(r.created)+len(topics) < len(r.m.Topics)) {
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

// checkLevel fails if a topic needs metadata.LevelTransactions, and the cluster has a lower level. A cluster lists the
// feature transaction.version from that level on.
func (r *restoreJob) checkLevel() error {
	i := slices.IndexFunc(r.m.Topics, func(t Topic) bool {
		policy := r.configs(&t, t.Replicas)[policyKey]
		return t.hasGaps() || policy != nil && hasPolicy(*policy, "compact")
	})
	if i < 0 {
		return nil
	}
	for _, f := range r.versions.FinalizedFeatures {
		if f.Name == "transaction.version" {
			return nil
		}
	}
	return fmt.Errorf("restore refused: topic %s uses compaction or transactions, which need cluster level %d: "+
		"run dyno cluster upgrade, or choose other topics with --topic", r.m.Topics[i].Name, metadata.LevelTransactions)
}

// create creates the missing topics, after a validate-only request has succeeded for all of them. By default a topic
// keeps its replication factor, capped at the number of nodes.
func (r *restoreJob) create(ctx context.Context, all kadm.Metadata) error {
	replicas := func(t *Topic) int { return cmp.Or(r.to.Replicas, min(t.Replicas, len(all.Brokers))) }
	for i := range r.m.Topics {
		t := &r.m.Topics[i]
		if r.created[t.Name] {
			if err := r.updateConfigs(ctx, t.Name, len(all.Topics[t.Name].Partitions[0].Replicas)); err != nil {
				return err
			}
			continue
		}
		if err := r.createTopic(ctx, r.adm.ValidateCreateTopics, t, replicas(t)); err != nil {
			return err
		}
	}
	for i := range r.m.Topics {
		t := &r.m.Topics[i]
		if !r.created[t.Name] {
			if err := r.createTopic(ctx, r.adm.CreateTopics, t, replicas(t)); err != nil {
				return err
			}
			r.created[t.Name] = true
		}
		if err := r.retry(ctx, func() error { return r.refresh(ctx, t.Name) }); err != nil {
			return fmt.Errorf("failed to find topic %s: %w", t.Name, err)
		}
	}
	return nil
}

// createTopic either creates a topic or only validates the request, depending on which admin function the caller
// passes.
func (r *restoreJob) createTopic(ctx context.Context,
	do func(context.Context, int32, int16, map[string]*string, ...string) (kadm.CreateTopicResponses, error),
	t *Topic, replicas int,
) error {
	all, err := do(ctx, int32(len(t.Partitions)), int16(replicas), r.configs(t, replicas), t.Name)
	if one := all[t.Name]; err == nil && one.Err != nil {
		err = fmt.Errorf("%w %s", one.Err, one.ErrMessage)
	}
	if err != nil {
		err = fmt.Errorf("failed to create topic %s: %w", t.Name, err)
	}
	if errors.Is(err, kerr.InvalidConfig) {
		err = fmt.Errorf("%w; --config KEY=VALUE replaces a config, and --config KEY= removes it", err)
	}
	return err
}

// configs returns the configs with which a topic is created.
func (r *restoreJob) configs(t *Topic, replicas int) map[string]*string {
	set := map[string]*string{metadata.RestoreKey: new(metadata.RestoreSource(r.m.Name, r.clusterID, t.Name))}
	for k, v := range t.Configs {
		if n, err := strconv.Atoi(v); k == metadata.MinInsyncKey && err == nil && n > replicas {
			v = strconv.Itoa(replicas) // otherwise the topic would reject all writes
		}
		set[k] = &v
	}
	for k, v := range r.to.Configs {
		set[k] = &v
		if v == "" {
			delete(set, k)
		}
	}
	return set
}

// updateConfigs applies the user's configs to a partially restored topic. It fails if the user asks for a different
// replication factor than the topic has.
func (r *restoreJob) updateConfigs(ctx context.Context, topic string, replicas int) error {
	if r.to.Replicas != 0 && r.to.Replicas != replicas {
		return usage("topic %s was created with %d replicas: delete it to restore it with %d", topic, replicas,
			r.to.Replicas)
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
	if err := r.retry(ctx, func() error { return r.alter(ctx, topic, ops) }); err != nil {
		return fmt.Errorf("failed to set the configs of topic %s: %w", topic, err)
	}
	return nil
}

// open makes all restored topics available to clients.
func (r *restoreJob) open(ctx context.Context) error {
	for i := range r.m.Topics {
		t := &r.m.Topics[i]
		ops, err := r.retention(ctx, t)
		if err != nil {
			return err
		}
		ops = append(ops, kadm.AlterConfig{Op: kadm.DeleteConfig, Name: metadata.RestoreKey})
		if err := r.retry(ctx, func() error { return r.alter(ctx, t.Name, ops) }); err != nil {
			return fmt.Errorf("failed to open topic %s: %w", t.Name, err)
		}
	}
	return nil
}

func (r *restoreJob) alter(ctx context.Context, topic string, ops []kadm.AlterConfig) error {
	all, err := r.adm.AlterTopicConfigs(ctx, ops, topic)
	if err != nil {
		return err
	}
	one, err := all.On(topic, nil)
	return cmp.Or(err, one.Err)
}

const (
	retentionKey  = "retention.ms"
	policyKey     = "cleanup.policy"
	tombstonesKey = "delete.retention.ms"
)

// hasPolicy reports whether a value of cleanup.policy lists the given policy, which is compact or delete.
func hasPolicy(list, policy string) bool { return strings.Contains(list, policy) }

// retention returns the config changes that keep a restored topic's records from expiring early. If the two clusters
// have different retention defaults, the changes set the old cluster's values on the topic. They also remove the time
// limit if a partition would otherwise lose all its records at once. They never override a config that the user has
// set.
func (r *restoreJob) retention(ctx context.Context, t *Topic) (ops []kadm.AlterConfig, err error) {
	all, err := r.describe(ctx, t.Name)
	if err != nil {
		return nil, err
	}
	set, configs := map[string]string{}, all[t.Name]
	defaults := map[string]string{}
	if _, ok := t.Configs[policyKey]; !ok { // the new cluster might compact topics by default
		defaults[policyKey] = "delete"
	}
	maps.Copy(defaults, t.Defaults)
	for key, value := range defaults {
		if _, named := r.to.Configs[key]; !named && configs[key].value != value {
			set[key] = value
		}
	}
	keep := cmp.Or(set[retentionKey], configs[retentionKey].value)
	deletes := hasPolicy(cmp.Or(set[policyKey], configs[policyKey].value), "delete")
	if r.to.Configs[retentionKey] == "" && deletes && t.expires(keep) {
		set[retentionKey] = "-1"
		r.notes = append(r.notes, fmt.Sprintf("topic %s now has unlimited retention, because %s=%s would delete all "+
			"records of a partition at once: set it again after the records have been read", t.Name, retentionKey,
			keep))
	}
	for _, key := range slices.Sorted(maps.Keys(set)) {
		ops = append(ops, kadm.AlterConfig{Op: kadm.SetConfig, Name: key, Value: new(set[key])})
	}
	return ops, nil
}

// expires reports whether the given retention.ms would immediately delete all records of any partition.
func (t *Topic) expires(retentionMS string) bool {
	ms, err := strconv.ParseInt(retentionMS, 10, 64)
	oldest := time.Now().UnixMilli() - ms
	return err == nil && ms >= 0 && slices.ContainsFunc(t.Partitions, func(p Partition) bool {
		return p.newest() >= 0 && p.newest() < oldest
	})
}

// newest returns the largest timestamp in the partition, or -1 if there is none.
func (p *Partition) newest() (ms int64) {
	ms = -1
	for _, o := range p.Objects {
		ms = max(ms, o.MaxMS)
	}
	return ms
}
