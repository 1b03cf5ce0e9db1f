package metadata

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/engine/ids"
	"dyno/internal/mutant"
)

// Source identifies where an effective config value comes from.
type Source uint8

// These are the sources of a config value, from highest to lowest precedence, except that SourceGroup overrides the
// broker's values. Package engine maps the sources to Kafka's DescribeConfigs codes.
const (
	SourceTopic   Source = iota + 1 // set on the topic
	SourceNode                      // set at run time for this node
	SourceCluster                   // set at run time for all nodes
	SourceStatic                    // the node's configuration file
	SourceDefault                   // the built-in default
	SourceGroup                     // set on the consumer group; overrides the node's value
)

// Value is one value of a config key: either the effective value, or the value from one Source.
type Value struct {
	Key    *Key
	Value  string
	Source Source
}

// View computes the effective config values for one node. Static holds the broker configs from that node's
// configuration file. If Node is 0, per-node configs are ignored and only the cluster-wide configs apply.
type View struct {
	Image  *Image
	Node   ids.NodeID
	Static map[string]string
	// BatchBytesMax is the largest batch that the node can accept, or 0 for no limit. A larger max.message.bytes is
	// clamped to this value, both when it is enforced and when it is reported.
	BatchBytesMax int64
}

// TopicConfigs returns the effective value of every topic config for topic t, sorted by name.
func (v View) TopicConfigs(t *Topic) []Value {
	out := make([]Value, len(topicKeys))
	for i := range topicKeys {
		out[i] = v.topicValue(&topicKeys[i], t)
	}
	return out
}

// BrokerConfigs returns the effective value of every broker config, sorted by name.
func (v View) BrokerConfigs() []Value {
	out := make([]Value, len(brokerKeys))
	for i := range brokerKeys {
		out[i] = v.brokerValue(&brokerKeys[i])
	}
	return out
}

// Broker returns the effective value of the named broker config. It panics if the name is unknown.
func (v View) Broker(name string) Value {
	k := find(brokerKeys, name)
	if k == nil {
		panic("BUG: unknown broker config " + name)
	}
	return v.brokerValue(k)
}

func (v View) topicValue(k *Key, t *Topic) Value {
	for layer := range v.topicLayers(k, t) {
		return Value{Key: k, Value: layer.Value, Source: layer.Source}
	}
	panic("BUG: no default for config " + k.Name)
}

func (v View) brokerValue(k *Key) Value {
	for layer := range v.brokerLayers(k) {
		return layer
	}
	panic("BUG: no default for config " + k.Name)
}

// Layers returns every value that key k has for topic t, or for the node if t is nil, in order of precedence. The
// topic's own value comes first, then the values of the corresponding broker key, and the default last.
func (v View) Layers(k *Key, t *Topic) []Value {
	if t == nil {
		return slices.Collect(v.brokerLayers(k))
	}
	return slices.Collect(v.topicLayers(k, t))
}

func (v View) topicLayers(k *Key, t *Topic) iter.Seq[Value] {
	return func(yield func(Value) bool) {
		if k.Name == "cleanup.policy" && t.Name == groupsTopic && v.Image.Level() >= LevelTransactions {
			yield(Value{k, "compact", SourceTopic}) // the topic may be older than the level
			return
		}
		if s, ok := t.Configs[k.Name]; ok && checkValue(topicKeys, k.Name, s) == nil &&
			!yield(v.clamp(Value{k, s, SourceTopic})) {
			return
		}
		if k.Broker == "" {
			yield(Value{k, k.Default, SourceDefault})
			return
		}
		for b := range v.brokerLayers(find(brokerKeys, k.Broker)) {
			if k.Name == MinInsyncKey && b.Int() == 0 {
				b.Value = strconv.Itoa(ids.Majority(t.minReplicas()))
			}
			if !yield(b) {
				return
			}
		}
	}
}

// brokerLayers yields the values of a broker key in order of precedence. It skips values that this build does not
// accept, which can come from a newer build or an invalid configuration file.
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
			if s, ok := layer.set[k.Name]; ok && checkValue(brokerKeys, k.Name, s) == nil &&
				!yield(v.clamp(Value{k, s, layer.source})) {
				return
			}
		}
		yield(v.clamp(Value{k, k.Default, SourceDefault}))
	}
}

// clamp limits a batch size config to BatchBytesMax. It returns other configs unchanged.
func (v View) clamp(val Value) Value {
	if val.Key.batch && v.BatchBytesMax > 0 && val.Int() > v.BatchBytesMax {
		val.Value = strconv.FormatInt(v.BatchBytesMax, 10)
	}
	return val
}

// CheckSizes rejects a batch size config above BatchBytesMax with ErrInvalidConfig. The error includes the limit.
func (v View) CheckSizes(table []Key, set map[string]string) error {
	for name, s := range set {
		k := find(table, name)
		isBatchSize := k != nil && k.batch
		if isBatchSize && (Value{Key: k, Value: s}).Int() > v.BatchBytesMax && v.BatchBytesMax > 0 {
			return fmt.Errorf("%w: %s=%s: this node accepts batches of at most %d bytes", ErrInvalidConfig, name, s,
				v.BatchBytesMax)
		}
	}
	return nil
}

// Int returns the value of a numeric config. It panics if the value is not an integer.
func (v Value) Int() int64 {
	n, err := strconv.ParseInt(strings.TrimSpace(v.Value), 10, 64)
	if err != nil {
		panic("BUG: config " + v.Key.Name + " is not a number: " + v.Value)
	}
	return n
}

// DurationMax is the longest duration of a config. Two such durations can be added without an overflow.
const DurationMax = 100 * 365 * 24 * time.Hour

// Duration returns the value of a config that counts the given unit of time, but at most DurationMax.
func (v Value) Duration(unit time.Duration) time.Duration {
	return min(time.Duration(v.Int()), DurationMax/unit) * unit
}

// Float returns the value of a numeric config. It panics if the value is not a number.
func (v Value) Float() float64 {
	f, err := strconv.ParseFloat(strings.TrimSpace(v.Value), 64)
	if err != nil {
		panic("BUG: config " + v.Key.Name + " is not a number: " + v.Value)
	}
	return f
}

const producerExpiryKey = "producer.id.expiration.ms"

// groupsTopic is the name of the topic that stores consumer groups.
const groupsTopic = "__consumer_offsets"

// compacts reports whether a value of cleanup.policy includes compaction.
func compacts(policy string) bool { return slices.Contains(splitList(policy), "compact") }

// Bool reports whether the value is "true", ignoring case.
func (v Value) Bool() bool { return strings.EqualFold(strings.TrimSpace(v.Value), "true") }

// Settings are a topic's effective configs, parsed for use by its partitions.
type Settings struct {
	RetentionMS       int64 // -1 means no limit
	RetentionBytes    int64 // -1 means no limit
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
	Restoring         bool // a backup is being restored into the topic; see RestoreKey

	Compact            bool // cleanup.policy includes compact, and the cluster's level allows compaction
	CompactOnly        bool // cleanup.policy does not include delete
	DeleteRetentionMS  int64
	MinCompactionLagMS int64
	MaxCompactionLagMS int64
	MinDirtyRatio      float64

	CleanInSteps bool // true from LevelSteps on

	ProducerExpiryMS int64 // 0 below LevelBudgets
}

// TopicSettings returns the effective configs of topic t in parsed form.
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
	s.CleanInSteps = v.Image.Level() >= LevelSteps
	if v.Image.Level() >= LevelBudgets {
		s.ProducerExpiryMS = v.Broker(producerExpiryKey).Int()
	}
	policy := get("cleanup.policy").Value
	if compacts(policy) && v.Image.Level() >= LevelTransactions {
		s.Compact, s.MinDirtyRatio = true, get("min.cleanable.dirty.ratio").Float()
		s.DeleteRetentionMS = get("delete.retention.ms").Int()
		s.MinCompactionLagMS = get("min.compaction.lag.ms").Int()
		s.MaxCompactionLagMS = get("max.compaction.lag.ms").Int()
	}
	if !slices.Contains(splitList(policy), "delete") {
		s.CompactOnly = true
		s.RetentionMS = -1
		s.RetentionBytes = -1
	}
	if get(RestoreKey).Value != "" {
		s.Compact, s.CompactOnly = false, false
		// The restored records were accepted once already, so the topic's size limit does not apply to them. No record
		// may expire before the restore is complete.
		s.Restoring = !mutant.RestoreOpen.On()
		s.RetentionMS = -1
		s.RetentionBytes = -1
		s.MaxMessageBytes = int(cmp.Or(v.BatchBytesMax, math.MaxInt32))
	}
	return s
}

// CheckStatic validates the broker configs of a node's configuration file. It fails with ErrInvalidConfig.
func CheckStatic(static map[string]string) error { return checkChange(brokerKeys, static, nil) }
