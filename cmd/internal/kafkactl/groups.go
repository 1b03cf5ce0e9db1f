package kafkactl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"dyno/internal/sleep"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const coordinatorPoll = 100 * time.Millisecond

var errNoGroup = errors.New("the group does not exist")

type groupInfo struct {
	Name        string `json:"name"`
	Type        string `json:"type"` // classic, or consumer for the protocol of KIP-848
	State       string `json:"state"`
	Coordinator int32  `json:"coordinator"`
}

type groupDetail struct {
	groupInfo
	Assignor   string    `json:"assignor"`
	Lag        *int64    `json:"lag"` // nil if the lag of any partition is unknown
	Members    []member  `json:"members"`
	Partitions []lagInfo `json:"partitions"`
}

type member struct {
	ID         string  `json:"id"`
	InstanceID *string `json:"instance_id,omitempty"`
	ClientID   string  `json:"client_id"`
	Host       string  `json:"host"`

	assigned kadm.TopicsSet
}

// ListGroups prints the groups of all brokers that respond. It sends the request itself, because kadm drops the types.
func (c *Client) ListGroups(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	groups := []groupInfo{}
	for _, shard := range c.Kafka.RequestSharded(ctx, kmsg.NewPtrListGroupsRequest()) {
		if resp, ok := shard.Resp.(*kmsg.ListGroupsResponse); ok && shard.Err == nil {
			shard.Err = kerr.ErrorForCode(resp.ErrorCode)
			for _, g := range resp.Groups {
				kind := strings.ToLower(cmp.Or(g.GroupType, "classic"))
				groups = append(groups, groupInfo{g.Group, kind, g.GroupState, shard.Meta.NodeID})
			}
		}
		if shard.Err != nil {
			err = errors.Join(err,
				fmt.Errorf("failed to list the groups of broker %d: %w", shard.Meta.NodeID, shard.Err))
		}
	}
	slices.SortFunc(groups, func(a, b groupInfo) int { return strings.Compare(a.Name, b.Name) })
	return errors.Join(err, c.print(groups, func(t *table) {
		t.row("GROUP", "TYPE", "STATE", "COORDINATOR")
		for _, g := range groups {
			t.row(g.Name, g.Type, g.State, g.Coordinator)
		}
	}))
}

// group returns the state and the members of a group of either protocol. It fails with errNoGroup if there is no such
// group. It waits for a coordinator, because a cluster creates its coordinators when a client first needs one.
func (c *Client) group(ctx context.Context, name string) (*groupDetail, error) {
	for {
		d, err := c.describe(ctx, name)
		if !kerr.IsRetriable(err) {
			return d, err
		}
		if !sleep.For(ctx, coordinatorPoll) {
			return nil, err
		}
	}
}

// describe tries the request of each protocol. Older brokers know only the classic request.
func (c *Client) describe(ctx context.Context, name string) (*groupDetail, error) {
	d := &groupDetail{Members: []member{}, Partitions: []lagInfo{}}
	modern, err := c.admin().DescribeConsumerGroups(ctx, name)
	if g, ok := modern[name]; ok && g.Err == nil {
		d.groupInfo = groupInfo{name, "consumer", g.State, g.Coordinator.NodeID}
		d.Assignor = g.AssignorName
		for _, m := range g.Members {
			d.Members = append(d.Members, member{m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, m.Assignment})
		}
		return d, nil
	} else if err = cmp.Or(err, g.Err); kerr.IsRetriable(err) {
		return nil, err
	}
	classic, err := c.admin().DescribeGroups(ctx, name)
	g := classic[name]
	if errors.Is(g.Err, kerr.GroupIDNotFound) || g.Err == nil && g.State == "Dead" {
		return nil, errNoGroup
	}
	d.groupInfo, d.Assignor = groupInfo{name, "classic", g.State, g.Coordinator.NodeID}, g.Protocol
	for _, m := range g.Members {
		alone := kadm.DescribedGroup{Members: []kadm.DescribedGroupMember{m}}
		d.Members = append(d.Members,
			member{m.MemberID, m.InstanceID, m.ClientID, m.ClientHost, alone.AssignedPartitions()})
	}
	return d, cmp.Or(err, g.Err)
}

// DescribeGroup prints a group's members, and the lag of each partition that is assigned or has a committed offset. If
// only the offsets of some partitions are unavailable, it prints the rest and returns an error.
func (c *Client) DescribeGroup(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	d, err := c.group(ctx, name)
	if err != nil {
		return failure("group", name, err)
	}
	committed, err := c.commits(ctx, name)
	if err != nil {
		return failure("group", name, err)
	}
	return errors.Join(failure("group", name, c.addLag(ctx, d, committed)), c.print(d, func(t *table) {
		t.row("GROUP", name)
		t.row("TYPE", d.Type)
		t.row("STATE", d.State)
		t.row("COORDINATOR", d.Coordinator)
		t.row("ASSIGNOR", d.Assignor)
		t.row("MEMBERS", len(d.Members))
		t.row("LAG", d.Lag)
		t.row()
		t.row("TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "MEMBER")
		for _, p := range d.Partitions {
			t.row(p.Topic, p.Partition, p.Committed, p.End, p.Lag, p.Member)
		}
		for i, m := range d.Members {
			if i == 0 {
				t.row()
				t.row("MEMBER", "INSTANCE", "CLIENT", "HOST")
			}
			t.row(m.ID, *cmp.Or(m.InstanceID, new("")), m.ClientID, m.Host)
		}
	}))
}

// checkIdle returns an error if a group has members or does not exist.
func (c *Client) checkIdle(ctx context.Context, name string) error {
	d, err := c.group(ctx, name)
	if err == nil && len(d.Members) > 0 {
		return fmt.Errorf("the group is active (members: %d, such as client %q on %s): stop its consumers first",
			len(d.Members), d.Members[0].ClientID, d.Members[0].Host)
	}
	return err
}

// DeleteGroups deletes groups and their committed offsets. It refuses to delete a group that has members.
func (c *Client) DeleteGroups(ctx context.Context, names []string) error {
	return c.change(ctx, "group", names, func(ctx context.Context, name string) (string, error) {
		if err := c.checkIdle(ctx, name); err != nil || c.DryRun {
			return "would be deleted", err
		}
		r, err := c.admin().DeleteGroup(ctx, name)
		return "deleted", refusal(err, r.ErrMessage)
	})
}
