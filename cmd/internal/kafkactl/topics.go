package kafkactl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

type topicInfo struct {
	Name              string `json:"name"`
	PartitionCount    int    `json:"partition_count"`
	ReplicationFactor int    `json:"replication_factor"`
	Internal          bool   `json:"internal"`
}

func summarize(t kadm.TopicDetail) topicInfo {
	return topicInfo{t.Topic, len(t.Partitions), len(t.Partitions[0].Replicas), t.IsInternal}
}

type partitionInfo struct {
	Partition int32   `json:"partition"`
	Leader    int32   `json:"leader"` // -1 if there is no leader
	Replicas  []int32 `json:"replicas"`
	InSync    []int32 `json:"in_sync"`
	Start     *int64  `json:"start_offset"`
	End       *int64  `json:"end_offset"`
}

type configInfo struct {
	Key    string  `json:"key"`
	Value  *string `json:"value"`
	Source string  `json:"source"` // topic, broker or default
}

// ListTopics prints the topics. It omits the cluster's internal topics unless the last argument is true.
func (c *Client) ListTopics(ctx context.Context, internal bool) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	all, err := c.admin().ListTopicsWithInternal(ctx)
	if err != nil {
		return fmt.Errorf("failed to list the topics: %w", err)
	}
	topics := []topicInfo{}
	for _, t := range all.Sorted() {
		if internal || !t.IsInternal {
			topics = append(topics, summarize(t))
			err = errors.Join(err, failure("topic", t.Topic, t.Err))
		}
	}
	return errors.Join(err, c.print(topics, func(t *table) {
		t.row("TOPIC", "PARTITIONS", "REPLICAS")
		for _, topic := range topics {
			t.row(topic.Name, topic.PartitionCount, topic.ReplicationFactor)
		}
	}))
}

// topic returns the metadata of a topic. It never creates the topic.
func (c *Client) topic(ctx context.Context, name string) (kadm.TopicDetail, error) {
	all, err := c.admin().ListTopics(ctx, name)
	if err = cmp.Or(err, all[name].Err); errors.Is(err, kerr.UnknownTopicOrPartition) {
		err = refusal(err, "the topic does not exist")
	}
	return all[name], err
}

// DescribeTopic prints a topic's partitions, and the configs that are set on the topic. If only the configs or some
// offsets are unavailable, it prints the rest and returns an error.
func (c *Client) DescribeTopic(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	topic, err := c.topic(ctx, name)
	if err != nil {
		return failure("topic", name, err)
	}
	d := struct {
		topicInfo
		Configs    []configInfo    `json:"configs"`
		Partitions []partitionInfo `json:"partitions"`
	}{topicInfo: summarize(topic)}
	d.Configs, err = c.configs(ctx, name)
	d.Configs = slices.DeleteFunc(d.Configs, func(k configInfo) bool { return k.Source != "topic" })
	b := c.listBounds(ctx, Position{}, name)
	for _, p := range topic.Partitions.Sorted() {
		start, end, unknown := b.of(name, p.Partition)
		err = cmp.Or(err, unknown)
		d.Partitions = append(d.Partitions,
			partitionInfo{p.Partition, p.Leader, p.Replicas, append([]int32{}, p.ISR...), start, end})
	}
	return errors.Join(failure("topic", name, err), c.print(d, func(t *table) {
		t.row("TOPIC", name)
		t.row("PARTITIONS", d.PartitionCount)
		t.row("REPLICAS", d.ReplicationFactor)
		for _, k := range d.Configs {
			t.row("CONFIG", k.Key+"="+k.text())
		}
		t.row()
		t.row("PARTITION", "LEADER", "REPLICAS", "IN-SYNC", "START", "END")
		for _, p := range d.Partitions {
			t.row(p.Partition, p.Leader, p.Replicas, p.InSync, p.Start, p.End)
		}
	}))
}

// CreateTopics creates topics with the given configs. A count of -1 selects the cluster's default.
func (c *Client) CreateTopics(ctx context.Context, names []string, partitions int32, replicas int16,
	configs map[string]*string) error {
	return c.change(ctx, "topic", names, func(ctx context.Context, name string) (string, error) {
		r, err := c.admin().CreateTopic(ctx, partitions, replicas, configs, name)
		return "created", refusal(err, r.ErrMessage)
	})
}

// DeleteTopics deletes topics. It refuses to delete an internal topic.
func (c *Client) DeleteTopics(ctx context.Context, names []string) error {
	return c.change(ctx, "topic", names, func(ctx context.Context, name string) (string, error) {
		switch topic, err := c.topic(ctx, name); {
		case err != nil:
			return "", err
		case topic.IsInternal:
			return "", errors.New("deletion refused: the cluster stores its own state in this topic")
		case c.DryRun:
			return "would be deleted", nil
		}
		r, err := c.admin().DeleteTopic(ctx, name)
		return "deleted", refusal(err, r.ErrMessage)
	})
}

// ConfigureTopic applies the changes in one request. A nil value restores a config's
// default. If there are no changes, ConfigureTopic prints all configs of the topic.
func (c *Client) ConfigureTopic(ctx context.Context, name string, changes map[string]*string) error {
	if len(changes) > 0 {
		return c.alterConfigs(ctx, name, changes)
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	configs, err := c.configs(ctx, name)
	if err != nil {
		return failure("topic", name, err)
	}
	return c.print(configs, func(t *table) {
		t.row("CONFIG", "VALUE", "SOURCE")
		for _, k := range configs {
			t.row(k.Key, k.text(), k.Source)
		}
	})
}

// alterConfigs does not read the configs back, because a broker may still report the old values for a moment.
func (c *Client) alterConfigs(ctx context.Context, name string, changes map[string]*string) error {
	return c.change(ctx, "topic", []string{name}, func(ctx context.Context, name string) (string, error) {
		known, _ := c.configs(ctx, name) // a broker accepts the deletion of a misspelled key
		var list []kadm.AlterConfig
		for key, value := range changes {
			op := kadm.SetConfig
			if value == nil {
				op = kadm.DeleteConfig
				if known != nil && !slices.ContainsFunc(known, func(k configInfo) bool { return k.Key == key }) {
					return "", fmt.Errorf("there is no config %q", key)
				}
			}
			list = append(list, kadm.AlterConfig{Op: op, Name: key, Value: value})
		}
		all, err := c.admin().AlterTopicConfigs(ctx, list, name)
		r, missing := all.On(name, nil)
		return "configured", cmp.Or(err, missing, refusal(r.Err, r.ErrMessage))
	})
}

// configs returns all configs of a topic, sorted by key.
func (c *Client) configs(ctx context.Context, topic string) ([]configInfo, error) {
	all, err := c.admin().DescribeTopicConfigs(ctx, topic)
	r, missing := all.On(topic, nil)
	if err := cmp.Or(err, missing, refusal(r.Err, r.ErrMessage)); err != nil {
		return nil, fmt.Errorf("failed to read the configs: %w", err)
	}
	sources := map[kmsg.ConfigSource]string{
		kmsg.ConfigSourceDynamicTopicConfig: "topic", kmsg.ConfigSourceDefaultConfig: "default",
	}
	configs := []configInfo{}
	for _, k := range r.Configs {
		configs = append(configs, configInfo{k.Key, k.Value, cmp.Or(sources[k.Source], "broker")})
	}
	slices.SortFunc(configs, func(a, b configInfo) int { return strings.Compare(a.Key, b.Key) })
	return configs, nil
}

func (k configInfo) text() string { return *cmp.Or(k.Value, new("")) }

// ParseConfigs parses a list of KEY=VALUE pairs, and a list of keys to delete. A key to delete gets a nil value.
func ParseConfigs(set, remove []string) (map[string]*string, error) {
	configs := map[string]*string{}
	for i, text := range slices.Concat(set, remove) {
		key, value, isPair := strings.Cut(text, "=")
		if _, repeated := configs[key]; repeated {
			return nil, usage("config %q is given twice", key)
		}
		if key == "" || isPair != (i < len(set)) {
			return nil, usage("invalid config %q: want KEY=VALUE to set a config, or KEY to delete a config", text)
		}
		configs[key] = nil
		if isPair {
			configs[key] = &value
		}
	}
	return configs, nil
}
