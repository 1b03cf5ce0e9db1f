package kafkactl

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/internal/paging"
)

// Reset holds the options of ResetOffsets.
type Reset struct {
	To         Position // a shift counts from the committed offset
	Topics     []string // the default is all partitions with a committed offset
	Partitions []int32  // the partitions of each topic in Topics; the default is all
	Create     bool     // create the group if it does not exist
}

// offsetChange is the step of a reset for one partition.
type offsetChange struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Old       *int64 `json:"old_offset"`
	New       int64  `json:"new_offset"`
	Clamped   bool   `json:"clamped"` // the requested offset is outside the log
	Result    string `json:"result"`
}

// ResetOffsets changes the committed offsets of a group that has no members, and prints the old and the new offsets. It
// changes nothing unless it can compute the new offset of every selected partition. If a member joins meanwhile, the
// coordinator rejects the commit.
func (c *Client) ResetOffsets(ctx context.Context, group string, r Reset) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	plan, err := c.planReset(ctx, group, r)
	if err != nil {
		return failure("group", group, fmt.Errorf("no offset was changed: %w", err))
	}
	if !c.DryRun {
		err = c.commitPlan(ctx, group, plan)
	}
	return errors.Join(failure("group", group, err), c.print(plan, func(t *table) {
		t.row("TOPIC", "PARTITION", "OLD", "NEW", "RESULT")
		for _, p := range plan {
			if p.Clamped {
				p.Result += " (the requested offset is outside the log)"
			}
			t.row(p.Topic, p.Partition, p.Old, p.New, p.Result)
		}
	}))
}

func (c *Client) planReset(ctx context.Context, group string, r Reset) (plan []offsetChange, err error) {
	var committed commits
	switch err = c.checkIdle(ctx, group); {
	case err == nil:
		committed, err = c.commits(ctx, group)
	case errors.Is(err, errNoGroup) && r.Create:
		err = nil
	case errors.Is(err, errNoGroup):
		err = fmt.Errorf("%w: to create it, add --create and --topic", err)
	}
	if err != nil {
		return nil, err
	}
	selected := committed.Partitions()
	if len(r.Topics) > 0 {
		if selected, err = c.selectPartitions(ctx, r.Topics, r.Partitions); err != nil {
			return nil, err
		}
	} else if len(selected) == 0 {
		return nil, errors.New("the group has no committed offsets: name the topics with --topic")
	}
	b := c.listBounds(ctx, r.To, selected.Topics()...)
	selected.Sorted().Each(func(topic string, partition int32) {
		old := committed.of(topic, partition)
		offset, clamped, unknown := b.resolve(r.To, topic, partition, old)
		err = cmp.Or(err, unknown)
		plan = append(plan, offsetChange{topic, partition, old, offset, clamped, "would be reset"})
	})
	return plan, err
}

// selectPartitions returns the given partitions of each topic, or all partitions if none are given.
func (c *Client) selectPartitions(ctx context.Context, topics []string, partitions []int32) (kadm.TopicsSet, error) {
	selected := kadm.TopicsSet{}
	for _, name := range topics {
		topic, err := c.topic(ctx, name)
		for _, p := range partitions {
			if _, ok := topic.Partitions[p]; !ok && err == nil {
				err = fmt.Errorf("there is no partition %d, the last partition is %d", p, len(topic.Partitions)-1)
			}
		}
		if err != nil {
			return nil, failure("topic", name, err)
		}
		selected.Add(name, partitions...)
		if len(partitions) == 0 {
			selected.Add(name, topic.Partitions.Numbers()...)
		}
	}
	return selected, nil
}

// commitPlan commits the new offsets, and records the result of each partition in the plan.
func (c *Client) commitPlan(ctx context.Context, group string, plan []offsetChange) (err error) {
	for page := range paging.Split(plan, func(p offsetChange) int { return len(group) + len(p.Topic) }) {
		err = cmp.Or(err, c.commitPage(ctx, group, page))
	}
	return err
}

// commitPage commits a part of a plan with one request.
func (c *Client) commitPage(ctx context.Context, group string, plan []offsetChange) error {
	var offsets kadm.Offsets
	for _, p := range plan {
		offsets.AddOffset(p.Topic, p.Partition, p.New, -1)
	}
	results, err := c.admin().CommitOffsets(ctx, group, offsets)
	for i, p := range plan {
		switch {
		case err != nil: // the coordinator may have stored the offsets without responding
			plan[i].Result = "unknown"
		case results[p.Topic][p.Partition].Err != nil:
			plan[i].Result = "failed"
		default:
			plan[i].Result = "reset"
		}
	}
	return cmp.Or(err, results.Error())
}
