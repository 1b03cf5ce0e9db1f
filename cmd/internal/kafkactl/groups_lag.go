package kafkactl

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

type lagInfo struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Committed *int64 `json:"committed_offset"`
	End       *int64 `json:"end_offset"`
	Lag       *int64 `json:"lag"`
	Member    string `json:"member,omitempty"`
}

// commits holds the committed offsets of a group.
type commits struct{ kadm.OffsetResponses }

func (c *Client) commits(ctx context.Context, group string) (commits, error) {
	all, err := c.admin().FetchOffsets(ctx, group)
	if err := cmp.Or(err, all.Error()); err != nil {
		return commits{}, fmt.Errorf("failed to fetch the committed offsets: %w", err)
	}
	all.KeepFunc(func(o kadm.OffsetResponse) bool { return o.At >= 0 })
	return commits{all}, nil
}

// of returns the committed offset of a partition, or nil if there is none.
func (c commits) of(topic string, partition int32) *int64 {
	if o, ok := c.Lookup(topic, partition); ok {
		return &o.At
	}
	return nil
}

// addLag fills in the partitions and the total lag of a group. A partition without a committed offset lags by all its
// records.
func (c *Client) addLag(ctx context.Context, d *groupDetail, committed commits) (err error) {
	partitions := kadm.TopicsSet{}
	partitions.Merge(committed.Partitions())
	for _, m := range d.Members {
		partitions.Merge(m.assigned)
	}
	b, total := c.listBounds(ctx, Position{}, partitions.Topics()...), int64(0)
	partitions.Sorted().Each(func(topic string, partition int32) {
		start, end, unknown := b.of(topic, partition)
		p := lagInfo{Topic: topic, Partition: partition, Committed: committed.of(topic, partition), End: end}
		err = cmp.Or(err, unknown)
		if unknown == nil {
			p.Lag = new(max(0, *end-*cmp.Or(p.Committed, start)))
			total += *p.Lag
		}
		if i := slices.IndexFunc(d.Members, func(m member) bool {
			return m.assigned.Lookup(topic, partition)
		}); i >= 0 {
			p.Member = d.Members[i].ID
		}
		d.Partitions = append(d.Partitions, p)
	})
	if err == nil {
		d.Lag = &total
	}
	return err
}
