package backend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/metastore"
	"dyno/engine/kafka"
	"dyno/engine/metadata"
)

// TopicConfigs implements kafka.Backend.
func (b *Backend) TopicConfigs(topic string) ([]kafka.ConfigEntry, error) {
	t, ok := b.Meta.Image().Topic(topic)
	if !ok {
		return nil, kafka.ErrUnknownTopic
	}
	v := b.Meta.Configs()
	return entries(v, v.TopicConfigs(t), t), nil
}

// BrokerConfigs implements kafka.Backend. For node 0 it returns only the configs that were set cluster-wide.
func (b *Backend) BrokerConfigs(node ids.NodeID) ([]kafka.ConfigEntry, error) {
	if err := b.checkSelf(node); err != nil {
		return nil, err
	}
	v := b.Meta.Configs()
	if node != 0 {
		return entries(v, v.BrokerConfigs(), nil), nil
	}
	v.Node, v.Static = 0, nil
	out := entries(v, slices.DeleteFunc(v.BrokerConfigs(), func(c metadata.Value) bool {
		return c.Source == metadata.SourceDefault
	}), nil)
	for i := range out {
		out[i].Synonyms = out[i].Synonyms[:1] // the fallback values differ between nodes
	}
	return out, nil
}

// checkSelf refuses a request for the broker configs of another node. A request for the cluster-wide defaults (node 0)
// is accepted by every node.
func (b *Backend) checkSelf(node ids.NodeID) error {
	if node == b.Meta.Node || node == 0 {
		return nil
	}
	return fmt.Errorf("%w: this is broker %d; send the request to broker %d", kafka.ErrInvalidRequest, b.Meta.Node,
		node)
}

// AlterTopicConfigs implements kafka.Backend.
func (b *Backend) AlterTopicConfigs(ctx context.Context, topic string, ops []kafka.ConfigOp, validate bool) error {
	t, ok := b.Meta.Image().Topic(topic)
	if !ok { // Kafka reports an invalid config before it reports an unknown topic.
		_, _, err := b.resolveOps(metadata.TopicKeys(), nil, ops)
		return cmp.Or(err, kafka.ErrUnknownTopic)
	}
	set, del, err := b.resolveOps(metadata.TopicKeys(), t.Configs, ops)
	if s, ok := set[metadata.RestoreKey]; ok && err == nil && s != t.Configs[metadata.RestoreKey] {
		err = fmt.Errorf("%w: only dyno restore sets %s, when it creates a topic", kafka.ErrInvalidConfig,
			metadata.RestoreKey)
	}
	err = cmp.Or(err, b.checkStaysCompacted(topic, set, del))
	if _, sites := set[metadata.MinSitesKey]; sites && err == nil {
		next, now := *t, [][]ids.NodeID{}
		next.Configs = set
		for i := range t.Partitions {
			now = append(now, metastore.NodesOf(&t.Partitions[i]))
		}
		err = checkSites(b.Meta.Configs(), &next, now)
	}
	if err != nil || validate || len(set)+len(del) == 0 {
		return err
	}
	if _, err := b.change(ctx, &metadata.SetTopicConfigs{ID: t.ID, Set: set, Delete: del}); err != nil {
		return explainRemoteRefusal(err)
	}
	return b.Reconciler.Await(ctx, b.Meta.Applied(), t.ID)
}

// AlterBrokerConfigs implements kafka.Backend. As in Kafka (ConfigAdminManager.validateBrokerConfigChange), an invalid
// broker config is reported as an invalid request.
func (b *Backend) AlterBrokerConfigs(ctx context.Context, node ids.NodeID, ops []kafka.ConfigOp, validate bool) error {
	if err := b.checkSelf(node); err != nil {
		return err
	}
	set, del, err := b.resolveOps(metadata.BrokerKeys(), b.Meta.Image().BrokerConfigs(node), ops)
	if errors.Is(err, kafka.ErrInvalidConfig) {
		return metastore.WithText(kafka.ErrInvalidRequest, err.Error())
	}
	if err != nil || validate || len(set)+len(del) == 0 {
		return err
	}
	if _, err := b.change(ctx, &metadata.SetBrokerConfigs{Node: node, Set: set, Delete: del}); err != nil {
		return explainRemoteRefusal(err)
	}
	return b.Reconciler.Await(ctx, b.Meta.Applied(), ids.TopicID{})
}

// resolveOps returns the keys that ops set and the keys that ops delete. The map argument holds the current config
// values.
func (b *Backend) resolveOps(table []metadata.Key, now map[string]string, ops []kafka.ConfigOp) (set map[string]string,
	del []string, err error) {
	list := make([]metadata.Op, len(ops))
	for i, op := range ops {
		list[i] = metadata.Op{Name: op.Name, Kind: metadata.OpKind(op.Op), Value: op.Value}
	}
	if set, del, err = metadata.ResolveOps(table, now, list); err == nil {
		err = b.Meta.Configs().CheckSizes(table, set)
	}
	return set, del, kafkaError(err)
}

// GroupConfigs implements kafka.Backend.
func (b *Backend) GroupConfigs(group string) []kafka.ConfigEntry {
	v := b.Meta.Configs()
	var out []kafka.ConfigEntry
	for _, k := range metadata.GroupKeys() {
		layers := v.GroupLayers(&k, group)
		e := entry(metadata.Value{Key: &k, Value: layers[0].Value, Source: layers[0].Source})
		for _, l := range layers {
			e.Synonyms = append(e.Synonyms, synonym(l))
		}
		out = append(out, e)
	}
	return out
}

// AlterGroupConfigs implements kafka.Backend.
func (b *Backend) AlterGroupConfigs(ctx context.Context, group string, ops []kafka.ConfigOp, validate bool) error {
	set, del, err := b.resolveOps(metadata.GroupKeys(), b.Meta.Image().GroupConfigs(group), ops)
	if err != nil || len(set)+len(del) == 0 {
		return err
	}
	change := &metadata.SetGroupConfigs{Group: group, Set: set, Delete: del}
	if err := b.Meta.Configs().CheckGroup(group, set, del); err != nil {
		return kafkaError(err)
	}
	if validate {
		return kafkaError(b.Meta.Image().Allows(change))
	}
	_, err = b.change(ctx, change)
	return explainRemoteRefusal(err)
}

// explainRemoteRefusal adds advice to err if the controller has refused configs that are valid on this node. That
// happens if the controller knows a different set of config keys. An older dyno reports this case as plain text,
// without an error code.
func explainRemoteRefusal(err error) error {
	if remote, ok := errors.AsType[*admin.Error](err); ok && remote.Kind == admin.Failed {
		return fmt.Errorf("%w: the controller refused the change; if it runs an older dyno, upgrade it "+
			"first: %w", kafka.ErrInvalidConfig, err)
	}
	return err
}

// sources maps the origin of a config value to Kafka's code.
var sources = map[metadata.Source]kafka.ConfigSource{
	metadata.SourceTopic:   kafka.SourceTopic,
	metadata.SourceNode:    kafka.SourceBroker,
	metadata.SourceCluster: kafka.SourceAllBrokers,
	metadata.SourceStatic:  kafka.SourceStatic,
	metadata.SourceDefault: kafka.SourceDefault,
	metadata.SourceGroup:   kafka.SourceGroup,
}

// entry converts one config value to a kafka.ConfigEntry without synonyms.
func entry(c metadata.Value) kafka.ConfigEntry {
	return kafka.ConfigEntry{
		Name: c.Key.Name, Value: strings.TrimSpace(c.Value), Source: sources[c.Source],
		ReadOnly: c.Key.ReadOnly, Type: int8(c.Key.Type), Doc: c.Key.Doc,
	}
}

func synonym(l metadata.Value) kafka.ConfigSynonym {
	return kafka.ConfigSynonym{Name: l.Key.Name, Value: l.Value, Source: sources[l.Source]}
}

// entries converts the config values of topic t, or of a broker if t is nil, to Kafka config entries. The synonyms of
// an entry are the values that the entry overrides.
func entries(v metadata.View, values []metadata.Value, t *metadata.Topic) []kafka.ConfigEntry {
	out := make([]kafka.ConfigEntry, len(values))
	for i, c := range values {
		out[i] = entry(c)
		for _, l := range v.Layers(c.Key, t) {
			if t != nil && l.Key == c.Key && l.Source == metadata.SourceDefault {
				continue // Kafka lists no synonym for a default that has no broker config
			}
			out[i].Synonyms = append(out[i].Synonyms, synonym(l))
		}
	}
	return out
}
