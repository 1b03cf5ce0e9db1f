package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
)

// groupsTopic keeps the groups: who leads a partition of it answers for the groups there.
const groupsTopic = "__consumer_offsets"

// askGroups fills in the offsets of all consumer groups in the topics. A broker lists the groups that it leads, and
// says nothing of groups that have no leader now. So the partitions of groupsTopic must have the same leaders before
// and after. A user who may not describe that topic does not see it, and gets the groups without this check.
func (b *copying) askGroups(ctx context.Context, all kadm.Metadata, topics []string) error {
	err := b.again(ctx, func() (err error) {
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
			err = errors.New("their leaders have changed meanwhile")
		}
		return err
	})
	if err != nil {
		err = fmt.Errorf("list consumer groups: %w", err)
	}
	return err
}

// groupLeaders gives the leader epoch of each partition that keeps groups.
func (b *copying) groupLeaders(ctx context.Context) (map[int32]int32, error) {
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

func (b *copying) listGroups(ctx context.Context, topics []string) (groups []Group, err error) {
	list, err := b.adm.ListGroups(ctx)
	if err != nil {
		return nil, err
	}
	answers := b.adm.FetchManyOffsets(ctx, list.Groups()...)
	for _, name := range list.Groups() {
		a := answers[name]
		if a.Err != nil {
			return nil, fmt.Errorf("group %s: %w", name, a.Err)
		}
		g := Group{Name: name}
		for _, o := range a.Fetched.Sorted() {
			if o.Err != nil {
				return nil, fmt.Errorf("group %s: %w", name, o.Err)
			}
			if slices.Contains(topics, o.Topic) && o.At >= 0 {
				g.Offsets = append(g.Offsets, GroupOffset{o.Topic, o.Partition, o.At, o.Metadata})
			}
		}
		if len(g.Offsets) > 0 {
			groups = append(groups, g)
		}
	}
	slices.SortFunc(groups, func(x, y Group) int { return cmp.Compare(x.Name, y.Name) })
	return groups, nil
}

// boundGroups keeps groups within the records, as a consumer may write down any offset, and to the topics that are there.
func (m *Manifest) boundGroups() {
	topics := map[string][]Partition{}
	for _, t := range m.Topics {
		topics[t.Name] = t.Partitions
	}
	for i := range m.Groups {
		g := &m.Groups[i]
		g.Offsets = slices.DeleteFunc(g.Offsets, func(o GroupOffset) bool { return int(o.Partition) >= len(topics[o.Topic]) })
		for j := range g.Offsets {
			o := &g.Offsets[j]
			o.Offset = min(o.Offset, topics[o.Topic][o.Partition].End)
		}
	}
	m.Groups = slices.DeleteFunc(m.Groups, func(g Group) bool { return len(g.Offsets) == 0 })
}

func (g *Group) toCommit() kadm.Offsets {
	offsets := kadm.Offsets{}
	for _, o := range g.Offsets {
		offsets.Add(kadm.Offset{
			Topic: o.Topic, Partition: o.Partition, At: o.Offset, LeaderEpoch: -1, Metadata: o.Metadata,
		})
	}
	return offsets
}

// checkGroups refuses, before anything is changed, if a group that needs offsets has members.
func (r *restoring) checkGroups(ctx context.Context) error {
	if len(r.m.Groups) == 0 {
		return nil
	}
	var listed kadm.ListedGroups
	err := r.again(ctx, func() (err error) {
		listed, err = r.adm.ListGroups(ctx)
		return err
	})
	if err != nil {
		return fmt.Errorf("list consumer groups: %w", err)
	}
	var active []string
	for _, g := range r.m.Groups {
		l, exists := listed[g.Name]
		if exists && l.State != "Empty" && (len(r.made) == 0 || !r.hasOffsets(ctx, g.Name, g.toCommit())) {
			active = append(active, g.Name)
		}
	}
	if len(active) > 0 {
		return fmt.Errorf("these consumer groups have members, so their offsets cannot be restored: %s; "+
			"stop their consumers, also those of other topics, and restore again", strings.Join(active, ", "))
	}
	return nil
}

// commitGroups makes the groups of a backup go on where they were. A group that has members refuses.
func (r *restoring) commitGroups(ctx context.Context) error {
	for _, g := range r.m.Groups {
		offsets := g.toCommit()
		commit := func() error { return r.adm.CommitAllOffsets(ctx, g.Name, offsets) } // a broker may not know the topics yet
		if err := r.again(ctx, commit); err != nil && !r.hasOffsets(ctx, g.Name, offsets) {
			return fmt.Errorf("set the offsets of consumer group %s, which must have no members: %w", g.Name, err)
		}
		r.groups++
	}
	return nil
}

// hasOffsets says that a group is where it is to be: where a restore goes on, its members may wait for the topics already.
func (r *restoring) hasOffsets(ctx context.Context, group string, want kadm.Offsets) bool {
	have, err := r.adm.FetchOffsets(ctx, group)
	same := err == nil
	want.Each(func(w kadm.Offset) {
		h, ok := have.Lookup(w.Topic, w.Partition)
		same = same && ok && h.Err == nil && h.At == w.At
	})
	return same
}
