package metadata

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"

	"dyno/engine/ids"
)

// Source says where an effective value comes from, the strongest first.
type Source uint8

// The sources. Kafka's DescribeConfigs codes are the assembly's business.
const (
	SourceTopic   Source = iota + 1 // set on the topic
	SourceNode                      // set at run time for this node
	SourceCluster                   // set at run time for all nodes
	SourceStatic                    // the node's configuration file
	SourceDefault                   // the table
	SourceGroup                     // set on the consumer group: stronger than the node's
)

// Value is one key with the value that it has somewhere: in force, or in one layer.
type Value struct {
	Key    *Key
	Value  string
	Source Source
}

// View is whose eyes configs are seen with: those of a node with its static
// configs (broker keys of its configuration file). Node 0 is none: it has what was
// set for all.
type View struct {
	Image  *Image
	Node   ids.NodeID
	Static map[string]string
	// BatchBytesMax is the largest batch that the node can take; 0 for no limit. A
	// larger value of max.message.bytes is in force, and shown, as this one.
	BatchBytesMax int64
}

// TopicConfigs lists every topic key with its effective value for t, by name.
func (v View) TopicConfigs(t *Topic) []Value {
	out := make([]Value, len(topicKeys))
	for i := range topicKeys {
		out[i] = v.topicValue(&topicKeys[i], t)
	}
	return out
}

// BrokerConfigs lists every broker key with its effective value, by name.
func (v View) BrokerConfigs() []Value {
	out := make([]Value, len(brokerKeys))
	for i := range brokerKeys {
		out[i] = v.brokerValue(&brokerKeys[i])
	}
	return out
}

// Broker gives the effective value of a broker key; an unknown name is our bug.
func (v View) Broker(name string) Value {
	k := find(brokerKeys, name)
	if k == nil {
		panic("BUG: no broker config " + name)
	}
	return v.brokerValue(k)
}

func (v View) topicValue(k *Key, t *Topic) Value {
	for layer := range v.topicLayers(k, t) {
		return Value{Key: k, Value: layer.Value, Source: layer.Source}
	}
	panic("BUG: no default of " + k.Name)
}

func (v View) brokerValue(k *Key) Value {
	for layer := range v.brokerLayers(k) {
		return layer
	}
	panic("BUG: no default of " + k.Name)
}

// Layers lists every value that key k has for t, or for the node where t is nil,
// the one in force first: a topic's own, then those of the broker key that gives it
// otherwise, down to the default.
func (v View) Layers(k *Key, t *Topic) []Value {
	if t == nil {
		return slices.Collect(v.brokerLayers(k))
	}
	return slices.Collect(v.topicLayers(k, t))
}

func (v View) topicLayers(k *Key, t *Topic) iter.Seq[Value] {
	return func(yield func(Value) bool) {
		if s, ok := t.Configs[k.Name]; ok && checkValue(topicKeys, k.Name, s) == nil && !yield(v.bound(Value{k, s, SourceTopic})) {
			return
		}
		if k.Broker == "" {
			yield(Value{k, k.Default, SourceDefault})
			return
		}
		for b := range v.brokerLayers(find(brokerKeys, k.Broker)) {
			if k.Name == MinInsyncKey && b.Int() == 0 {
				b.Value = strconv.Itoa(t.least()/2 + 1)
			}
			if !yield(b) {
				return
			}
		}
	}
}

// brokerLayers asks the layers from the strongest on. A value that this build
// does not accept (a later build's, or a bad file) counts as not set.
func (v View) brokerLayers(k *Key) iter.Seq[Value] {
	own := v.Image.configs[v.Node]
	if v.Node == 0 {
		own = nil
	}
	return func(yield func(Value) bool) {
		for _, layer := range [...]struct {
			set    map[string]string
			source Source
		}{
			{own, SourceNode},
			{v.Image.configs[0], SourceCluster},
			{v.Static, SourceStatic},
		} {
			if s, ok := layer.set[k.Name]; ok && checkValue(brokerKeys, k.Name, s) == nil && !yield(v.bound(Value{k, s, layer.source})) {
				return
			}
		}
		yield(v.bound(Value{k, k.Default, SourceDefault}))
	}
}

// bound lowers the size of a batch to what the node can take.
func (v View) bound(val Value) Value {
	if val.Key.batch && v.BatchBytesMax > 0 && val.Int() > v.BatchBytesMax {
		val.Value = strconv.FormatInt(v.BatchBytesMax, 10)
	}
	return val
}

// CheckSizes refuses what bound would lower: the error names the largest
// that works. ErrInvalidConfig.
func (v View) CheckSizes(table []Key, set map[string]string) error {
	for name, s := range set {
		if k := find(table, name); k != nil && k.batch && (Value{Key: k, Value: s}).Int() > v.BatchBytesMax && v.BatchBytesMax > 0 {
			return fmt.Errorf("%w: %s=%s: the largest batch that this node can take has %d bytes", ErrInvalidConfig, name, s, v.BatchBytesMax)
		}
	}
	return nil
}

// Int is the value of a key whose type is a number.
func (v Value) Int() int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(v.Value), 10, 64)
	if err != nil {
		panic("BUG: config " + v.Key.Name + " is no number: " + v.Value)
	}
	return n
}

// Bool is true for "true" in any case.
func (v Value) Bool() bool { return strings.EqualFold(strings.TrimSpace(v.Value), "true") }

// Settings are a topic's effective configs in the form a partition obeys.
type Settings struct {
	RetentionMS       int64 // -1 for ever
	RetentionBytes    int64 // -1 no limit
	SegmentBytes      int64
	SegmentMS         int64
	MaxMessageBytes   int
	MinInsyncReplicas int
	MinInsyncSites    int
	CompressionType   string
	CompressionLevel  int
	AppendTime        bool // message.timestamp.type=LogAppendTime
	FutureMS          int64
	PastMS            int64
	Restoring         bool // see RestoreKey
}

// TopicSettings gives the settings of t.
func (v View) TopicSettings(t *Topic) Settings {
	get := func(name string) Value { return v.topicValue(find(topicKeys, name), t) }
	codec, level := strings.TrimSpace(get("compression.type").Value), 0
	if k := find(topicKeys, "compression."+codec+".level"); k != nil {
		level = int(v.topicValue(k, t).Int())
	}
	s := Settings{
		RetentionMS:       get("retention.ms").Int(),
		RetentionBytes:    max(get("retention.bytes").Int(), -1),
		SegmentBytes:      get("segment.bytes").Int(),
		SegmentMS:         get("segment.ms").Int(),
		MaxMessageBytes:   int(get("max.message.bytes").Int()),
		MinInsyncReplicas: int(get(MinInsyncKey).Int()),
		MinInsyncSites:    int(get(MinSitesKey).Int()),
		CompressionType:   codec,
		CompressionLevel:  level,
		AppendTime:        strings.TrimSpace(get("message.timestamp.type").Value) == "LogAppendTime",
		FutureMS:          max(get("message.timestamp.after.max.ms").Int(), 1), // 0 would mean no limit
		PastMS:            max(get("message.timestamp.before.max.ms").Int(), 1),
	}
	if get(RestoreKey).Value != "" { // the records were taken once, and none may go before all are there
		s.Restoring, s.RetentionMS, s.RetentionBytes = !forced().has(mutRestoreOpen), -1, -1
		s.MaxMessageBytes = int(cmp.Or(v.BatchBytesMax, math.MaxInt32))
	}
	return s
}

// CheckStatic judges the broker configs of a node's configuration file.
// ErrInvalidConfig.
func CheckStatic(static map[string]string) error { return checkChange(brokerKeys, static, nil) }
