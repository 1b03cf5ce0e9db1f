package backup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"dyno/internal/paging"
)

// groupsTopic is the internal topic that stores consumer groups. The leader of each of its partitions coordinates the
// groups stored there.
const groupsTopic = "__consumer_offsets"

// fetchGroups adds to the manifest the offsets that consumer groups have committed in the given topics. A broker lists
// only the groups that it coordinates, so a group that has no coordinator at that moment is silently omitted. To detect
// this, fetchGroups checks that the partitions of groupsTopic have the same leader epochs before and after the listing.
// The check is skipped if the user is not authorized to describe that topic. The topics must be sorted.
func (b *backupJob) fetchGroups(ctx context.Context, all kadm.Metadata, topics []string) error {
	err := b.retry(ctx, func() (err error) {
		if !all.Topics.Has(groupsTopic) {
			b.m.Groups, err = b.listGroups(ctx, topics)
			return err
		}
		before, err := b.groupLeaders(ctx)
		if err != nil {
			return err
		}
		if b.m.Groups, err = b.listGroups(ctx, topics); err != nil {
			return err
		}
		after, err := b.groupLeaders(ctx)
		if err == nil && !maps.Equal(before, after) {
			err = errors.New("a group coordinator changed during the listing")
		}
		return err
	})
	if err != nil {
		err = fmt.Errorf("failed to list consumer groups: %w", err)
	}
	return err
}

// groupLeaders returns the leader epoch of each partition of groupsTopic.
func (b *backupJob) groupLeaders(ctx context.Context) (map[int32]int32, error) {
	ends, err := b.adm.ListEndOffsets(ctx, groupsTopic)
	if err == nil {
		err = ends.Error()
	}
	epochs := map[int32]int32{}
	for _, o := range ends[groupsTopic] {
		epochs[o.Partition] = o.LeaderEpoch
	}
	return epochs, err
}

// listGroups returns the offsets of the listed groups and of the previous backup's groups, and records which groups the
// user may not describe.
func (b *backupJob) listGroups(ctx context.Context, topics []string) (groups []Group, err error) {
	list, err := b.adm.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	names := append(list.Groups(), b.previous.DeniedGroups...)
	for _, g := range b.previous.Groups {
		names = append(names, g.Name)
	}
	b.m.DeniedGroups = nil
	for page := range paging.Names(distinct(names)) {
		denied := b.deniedGroups(ctx, page)
		some, err := b.fetchOffsets(ctx, without(page, denied, itself), topics)
		if err != nil {
			return nil, err
		}
		groups, b.m.DeniedGroups = append(groups, some...), append(b.m.DeniedGroups, denied...)
	}
	return groups, nil
}

// fetchOffsets returns those of the named groups that have offsets in the topics.
func (b *backupJob) fetchOffsets(ctx context.Context, names, topics []string) (groups []Group, err error) {
	answers := b.adm.FetchManyOffsets(ctx, names...)
	for _, name := range names {
		a, ok := answers[name]
		if !ok {
			a.Err = errors.New("the broker's response omits the group")
		}
		if a.Err != nil && !errors.Is(a.Err, kerr.GroupIDNotFound) {
			return nil, fmt.Errorf("group %s: %w", name, a.Err)
		}
		g := Group{Name: name}
		for _, o := range a.Fetched.Sorted() {
			if o.Err != nil {
				return nil, fmt.Errorf("group %s: %w", name, o.Err)
			}
			if listed(topics, o.Topic) && o.At >= 0 {
				g.Offsets = append(g.Offsets, GroupOffset{o.Topic, o.Partition, o.At, o.Metadata})
			}
		}
		if len(g.Offsets) > 0 {
			groups = append(groups, g)
		}
	}
	return groups, nil
}

// boundGroups drops group offsets for partitions that are not in the manifest. It caps the remaining offsets at the
// partition's end offset, because a consumer can commit any offset.
func (m *Manifest) boundGroups() {
	topics := map[string][]Partition{}
	for _, t := range m.Topics {
		topics[t.Name] = t.Partitions
	}
	for i := range m.Groups {
		g := &m.Groups[i]
		g.Offsets = slices.DeleteFunc(g.Offsets, func(o GroupOffset) bool {
			return int(o.Partition) >= len(topics[o.Topic])
		})
		for j := range g.Offsets {
			o := &g.Offsets[j]
			o.Offset = min(o.Offset, topics[o.Topic][o.Partition].End)
		}
	}
	m.Groups = slices.DeleteFunc(m.Groups, func(g Group) bool { return len(g.Offsets) == 0 })
}

func toCommit(list []GroupOffset) kadm.Offsets {
	offsets := kadm.Offsets{}
	for _, o := range list {
		offsets.Add(kadm.Offset{
			Topic: o.Topic, Partition: o.Partition, At: o.Offset, LeaderEpoch: -1, Metadata: o.Metadata,
		})
	}
	return offsets
}

// checkGroups fails if a group whose offsets must be restored has active members, because the broker would reject the
// offset commit. It runs before the restore changes anything.
func (r *restoreJob) checkGroups(ctx context.Context) error {
	if len(r.m.Groups) == 0 {
		return nil
	}
	var all kadm.ListedGroups
	err := r.retry(ctx, func() (err error) {
		all, err = r.adm.ListGroups(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("failed to list consumer groups: %w", err)
	}
	var active []string
	for _, g := range r.m.Groups {
		l, exists := all[g.Name]
		hasMembers := exists && l.State != "Empty"
		if hasMembers && (len(r.created) == 0 || !r.hasOffsets(ctx, g.Name, toCommit(g.Offsets))) {
			active = append(active, g.Name)
		}
	}
	if len(active) > 0 {
		return fmt.Errorf("these consumer groups have members, so their offsets cannot be restored: %s; "+
			"stop their consumers, including consumers of other topics, and restore again", strings.Join(active, ", "))
	}
	return nil
}

// commitWorkers is the number of groups whose offsets are committed concurrently.
const commitWorkers = 16

// commitGroup commits the offsets of a group. The broker rejects the commit if the group has members.
func (r *restoreJob) commitGroup(ctx context.Context, g Group) error {
	size := func(o GroupOffset) int { return len(g.Name) + len(o.Topic) + len(o.Metadata) }
	for page := range paging.Split(g.Offsets, size) {
		offsets := toCommit(page)
		// The commit is retried because a broker might not know the new topics yet.
		commit := func() error { return r.adm.CommitAllOffsets(ctx, g.Name, offsets) }
		if err := r.retry(ctx, commit); err != nil && !r.hasOffsets(ctx, g.Name, offsets) {
			return fmt.Errorf("failed to set the offsets of consumer group %s, which must have no members: %w", g.Name,
				err)
		}
	}
	return nil
}

// hasOffsets reports whether a group already has the wanted offsets. A resumed restore accepts such a group even if it
// has members, because the members might just be waiting for the restored topics to become available.
func (r *restoreJob) hasOffsets(ctx context.Context, group string, want kadm.Offsets) bool {
	have, err := r.adm.FetchOffsets(ctx, group)
	same := err == nil
	want.Each(func(w kadm.Offset) {
		h, ok := have.Lookup(w.Topic, w.Partition)
		matches := ok && h.Err == nil && h.At == w.At
		same = same && matches
	})
	return same
}
