package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/paging"
)

// A cluster leaves a topic or a group out of its listings if the user may not describe it, but refuses a request that
// names it. A backup therefore asks for each name that it can learn elsewhere: from the previous backup, and from the
// listings that need only Describe on the cluster.

// lack records something that the backup does not hold.
func (m *Manifest) lack(format string, args ...any) {
	m.Lacks = append(m.Lacks, fmt.Sprintf(format, args...))
}

// Warnings returns a message for each selected thing that the backup does not hold.
func (m *Manifest) Warnings() (list []string) {
	for _, t := range m.Topics {
		if len(t.Unstable) > 0 {
			list = append(list, fmt.Sprintf("the backup of topic %s ends before an open transaction in partitions %v, "+
				"so it lacks the later records, even if they are committed", t.Name, t.Unstable))
		}
	}
	if len(m.DeniedTopics) > 0 {
		list = append(list, fmt.Sprintf("the backup lacks the topics %q, which its user may not describe: "+
			"grant the permission, or skip them with --exclude", m.DeniedTopics))
	}
	if len(m.DeniedGroups) > 0 {
		list = append(list, fmt.Sprintf("the backup lacks the consumer groups %q, which its user may not describe",
			m.DeniedGroups))
	}
	for _, what := range m.Lacks {
		list = append(list, "the backup lacks "+what)
	}
	return list
}

// findDeniedTopics records the selected topics that the user may not describe.
func (b *backupJob) findDeniedTopics(ctx context.Context, src *Source) error {
	if !b.authorizes {
		return nil
	}
	names, err := b.storedTopics(ctx)
	if errors.Is(err, kerr.ClusterAuthorizationFailed) {
		err = errors.New("grant Describe on the cluster")
	}
	if err != nil {
		b.m.lack("any topic or group that its user may not describe, and cannot name them all: %v", err)
	}
	names = slices.DeleteFunc(slices.Concat(names, b.previous.names(), b.previous.DeniedTopics),
		func(name string) bool { return !src.selects(name) })
	names = slices.DeleteFunc(distinct(append(names, groupsTopic)), b.all.Has)
	for page := range paging.Names(names) {
		req := &kmsg.MetadataRequest{}
		for _, name := range page {
			req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
		}
		resp, err := ask(ctx, b.cluster, req, func(r *kmsg.MetadataResponse) int16 { return r.ErrorCode })
		if err != nil {
			return fmt.Errorf("failed to look for hidden topics: %w", err)
		}
		for _, t := range resp.Topics {
			switch {
			case t.ErrorCode != kerr.TopicAuthorizationFailed.Code || t.Topic == nil:
			case *t.Topic == groupsTopic:
				b.m.lack("any new group whose coordinator was failing over: grant Describe on topic %s", groupsTopic)
			default:
				b.m.DeniedTopics = append(b.m.DeniedTopics, *t.Topic)
			}
		}
	}
	slices.Sort(b.m.DeniedTopics)
	return nil
}

// storedTopics lists the topics on the disks of the brokers that answer, regardless of the ACLs of those topics.
func (b *backupJob) storedTopics(ctx context.Context) (names []string, err error) {
	for _, shard := range b.cl.RequestSharded(ctx, kmsg.NewPtrDescribeLogDirsRequest()) {
		if resp, ok := shard.Resp.(*kmsg.DescribeLogDirsResponse); ok && shard.Err == nil {
			shard.Err = kerr.ErrorForCode(resp.ErrorCode)
			for _, dir := range resp.Dirs {
				for _, t := range dir.Topics {
					names = append(names, t.Topic)
				}
			}
		}
		if shard.Err != nil {
			err = shard.Err
		}
	}
	return names, err
}

// deniedGroups returns those of the given groups that the user may not describe.
func (b *backupJob) deniedGroups(ctx context.Context, groups []string) (denied []string) {
	if !b.authorizes {
		return nil
	}
	for _, found := range b.adm.FindGroupCoordinators(ctx, groups...).Sorted() {
		if errors.Is(found.Err, kerr.GroupAuthorizationFailed) { // fetching the offsets reports any other error
			denied = append(denied, found.Name)
		}
	}
	return denied
}

// distinct sorts names in place, and removes the duplicates.
func distinct(names []string) []string {
	slices.Sort(names)
	return slices.Compact(names)
}

// without returns the items of a list whose keys do not occur among the others.
func without[T any, K comparable](list, others []T, key func(T) K) []T {
	taken := make(map[K]bool, len(others))
	for _, item := range others {
		taken[key(item)] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(item T) bool { return taken[key(item)] })
}

func itself[T any](v T) T { return v }

// listed reports whether a sorted list has a name.
func listed(sorted []string, name string) bool {
	_, found := slices.BinarySearch(sorted, name)
	return found
}
