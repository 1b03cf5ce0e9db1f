package metadata

import (
	"fmt"
	"maps"
	"slices"
)

// GroupsMax is how many consumer groups may have configs of their own.
const GroupsMax = 10_000

// groupKeys defines the consumer group configs, sorted by name. They apply only to members that use the consumer
// protocol (KIP-848). With the classic protocol, each member chooses these values itself.
var groupKeys = []Key{
	{Name: "consumer.heartbeat.interval.ms", Broker: "group.consumer.heartbeat.interval.ms", Type: TypeInt,
		Default: "5000", min: 100, max: 1_800_000,
		Doc: "How often members that use the consumer protocol send a heartbeat."},
	{Name: "consumer.session.timeout.ms", Broker: "group.consumer.session.timeout.ms", Type: TypeInt, Default: "45000",
		min: 1000, max: 1_800_000,
		Doc: "How long a member may go without a heartbeat before it is removed from the group. " +
			"Differs from Kafka: the range is 1 s to 30 minutes instead of 45 s to 1 minute."},
}

// SetGroupConfigs sets and deletes configs of a consumer group; see ResolveOps. The group need not exist.
type SetGroupConfigs struct {
	Group  string            `json:"group"`
	Set    map[string]string `json:"set,omitempty"`
	Delete []string          `json:"delete,omitempty"`
}

func (*SetGroupConfigs) kind() string { return "set_group_configs" }
func (*SetGroupConfigs) level() int   { return LevelGroups }

func (r *SetGroupConfigs) check() error { return checkText("group", r.Group, 1) }

func (r *SetGroupConfigs) checkTable() error { return checkChange(groupKeys, r.Set, r.Delete) }

func (r *SetGroupConfigs) apply(d *draft, _ int64) outcome {
	next := mergeConfigs(d.groups[r.Group], r.Set, r.Delete)
	if len(next) > 0 && d.groups[r.Group] == nil && len(d.groups) >= GroupsMax {
		return refuse(ErrTooMany, "at most %d groups with configs", GroupsMax)
	}
	d.bytes += configBytes(r.Group, next) - configBytes(r.Group, d.groups[r.Group])
	copyOnWrite(&d.groups, &d.ownGroups)
	if len(next) > 0 {
		d.groups[r.Group] = next
	} else {
		delete(d.groups, r.Group)
	}
	d.emit(Change{Kind: GroupConfigsSet})
	return outcome{}
}

// GroupConfigs returns the configs set for one consumer group.
func (m *Image) GroupConfigs(group string) map[string]string { return m.groups[group] }

// GroupLayers returns every value that key k has for a consumer group, in order of precedence: the group's own value,
// then the values of the corresponding broker key.
func (v View) GroupLayers(k *Key, group string) []Value {
	layers := slices.Collect(v.brokerLayers(find(brokerKeys, k.Broker)))
	if s, ok := v.Image.groups[group][k.Name]; ok && checkValue(groupKeys, k.Name, s) == nil {
		return slices.Insert(layers, 0, Value{k, s, SourceGroup})
	}
	return layers
}

// Group returns the effective value of the named config for a consumer group. It panics if the name is unknown.
func (v View) Group(name, group string) Value {
	k := find(groupKeys, name)
	if k == nil {
		panic("BUG: unknown group config " + name)
	}
	return v.GroupLayers(k, group)[0]
}

// CheckGroup rejects a change with ErrInvalidConfig if the sessions of the group's members would then expire between
// two heartbeats.
func (v View) CheckGroup(group string, set map[string]string, del []string) error {
	m := *v.Image
	m.groups = map[string]map[string]string{group: mergeConfigs(m.groups[group], set, del)}
	v.Image = &m
	session := v.Group("consumer.session.timeout.ms", group).Int()
	heartbeat := v.Group("consumer.heartbeat.interval.ms", group).Int()
	if session <= heartbeat {
		return fmt.Errorf("%w: consumer.session.timeout.ms=%d must be greater than consumer.heartbeat.interval.ms=%d",
			ErrInvalidConfig, session, heartbeat)
	}
	return nil
}

// groupConfigs holds the configs of one consumer group in a snapshot.
type groupConfigs struct {
	Group string            `json:"group"`
	Set   map[string]string `json:"set"`
}

func (m *Image) groupList() (list []groupConfigs) {
	for _, g := range slices.Sorted(maps.Keys(m.groups)) {
		list = append(list, groupConfigs{g, m.groups[g]})
	}
	return list
}
