package metadata

import (
	"fmt"
	"slices"
	"strings"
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
	old := d.GroupConfigs(r.Group)
	next := mergeConfigs(old, r.Set, r.Delete)
	if len(next) > 0 && old == nil && d.groups.len >= GroupsMax {
		return refuse(ErrTooMany, "at most %d groups with configs", GroupsMax)
	}
	d.setGroupConfigs(r.Group, next)
	d.emit(Change{Kind: GroupConfigsSet})
	return outcome{}
}

// setGroupConfigs replaces all configs of a consumer group.
func (d *draft) setGroupConfigs(group string, set map[string]string) {
	d.bytes += configBytes(group, set) - configBytes(group, d.GroupConfigs(group))
	var configs *groupConfigs
	if len(set) > 0 {
		configs = &groupConfigs{group, set}
	}
	d.groups.set(&d.base.groups, group, configs)
}

// GroupConfigs returns the configs set for one consumer group.
func (m *Image) GroupConfigs(group string) map[string]string {
	if configs := m.groups.get(group); configs != nil {
		return configs.Set
	}
	return nil
}

// GroupLayers returns every value that key k has for a consumer group, in order of precedence: the group's own value,
// then the values of the corresponding broker key.
func (v View) GroupLayers(k *Key, group string) []Value {
	layers := slices.Collect(v.brokerLayers(find(brokerKeys, k.Broker)))
	if s, ok := v.Image.GroupConfigs(group)[k.Name]; ok && checkValue(groupKeys, k.Name, s) == nil {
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
	trial := newDraft(v.Image)
	trial.setGroupConfigs(group, mergeConfigs(trial.GroupConfigs(group), set, del))
	v.Image = trial.Image
	session := v.Group("consumer.session.timeout.ms", group).Int()
	heartbeat := v.Group("consumer.heartbeat.interval.ms", group).Int()
	if session <= heartbeat {
		return fmt.Errorf("%w: consumer.session.timeout.ms=%d must be greater than consumer.heartbeat.interval.ms=%d",
			ErrInvalidConfig, session, heartbeat)
	}
	return nil
}

// groupConfigs holds the configs of one consumer group.
type groupConfigs struct {
	Group string            `json:"group"`
	Set   map[string]string `json:"set"`
}

func (m *Image) groupList() (list []groupConfigs) {
	for configs := range m.groups.all {
		list = append(list, *configs)
	}
	slices.SortFunc(list, func(a, b groupConfigs) int { return strings.Compare(a.Group, b.Group) })
	return list
}
