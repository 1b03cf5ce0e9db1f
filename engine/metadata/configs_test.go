package metadata

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"dyno/engine/ids"
)

func TestTables(t *testing.T) {
	for name, table := range map[string][]Key{"topic": TopicKeys(), "broker": BrokerKeys()} {
		if !slices.IsSortedFunc(table, func(a, b Key) int { return strings.Compare(a.Name, b.Name) }) {
			t.Errorf("%s keys are not sorted, so find fails", name)
		}
		for _, k := range table {
			own := k.Name == MinInsyncKey || k.ReadOnly // defaults that mean "not set"
			if err := checkValue(table, k.Name, k.Default); err != nil && !own {
				t.Errorf("%s: invalid default: %v", k.Name, err)
			}
			if k.Doc == "" {
				t.Errorf("%s: no doc", k.Name)
			}
		}
	}
	for _, k := range TopicKeys() {
		if k.Broker == "" && (k.NoEffect || k.Name == "remote.storage.enable" || k.Name == RestoreKey) {
			continue
		}
		b := find(brokerKeys, k.Broker)
		if b == nil || b.Type != k.Type || b.Default != k.Default {
			t.Errorf("%s: broker key %q is missing or differs: %+v", k.Name, k.Broker, b)
		}
	}
}

func TestResolveOps(t *testing.T) {
	str := func(s string) *string { return &s }
	const throttledLeaders = "leader.replication.throttled.replicas"
	now := map[string]string{"retention.ms": "5", "later": "1"}
	for _, c := range []struct {
		name string
		ops  []Op
		set  map[string]string
		del  []string
		err  error
	}{
		{"nothing", nil, map[string]string{}, nil, nil},
		{"set and delete", []Op{{"retention.bytes", OpSet, str("7")}, {"retention.ms", OpDelete, nil}},
			map[string]string{"retention.bytes": "7"}, []string{"retention.ms"}, nil},
		{"append what is there", []Op{{"cleanup.policy", OpAppend, str("delete")}},
			map[string]string{"cleanup.policy": "delete"}, nil, nil},
		{"append an unknown element", []Op{{"cleanup.policy", OpAppend, str("shred")}}, nil, nil, ErrInvalidConfig},
		{"subtract the last", []Op{{"cleanup.policy", OpSubtract, str("delete")}}, nil, nil, ErrInvalidConfig},
		{"subtract what is not there", []Op{{"cleanup.policy", OpSubtract, str("compact")}},
			map[string]string{"cleanup.policy": "delete"}, nil, nil},
		{"append to a number", []Op{{"retention.ms", OpAppend, str("1")}}, nil, nil, ErrInvalidConfig},
		{"unknown key", []Op{{"retention", OpSet, str("1")}}, nil, nil, ErrInvalidConfig},
		{"twice", []Op{{"retention.ms", OpSet, str("1")}, {"retention.ms", OpDelete, nil}}, nil, nil, ErrInvalidOps},
		{"delete what is not set", []Op{{"leader.replication.throttled.rate", OpDelete, nil}}, map[string]string{}, nil,
			nil},
		{"delete a later build's", []Op{{"later", OpDelete, nil}}, map[string]string{}, []string{"later"}, nil},
		{"delete it twice", []Op{{"no.such", OpDelete, nil}, {"no.such", OpDelete, nil}}, nil, nil, ErrInvalidOps},
		{"append to an empty list", []Op{{throttledLeaders, OpAppend, str("0:1")}},
			map[string]string{throttledLeaders: "0:1"}, nil, nil},
		{"no value", []Op{{"retention.ms", OpSet, nil}}, nil, nil, ErrInvalidOps},
		{"unknown kind", []Op{{"retention.ms", 9, str("1")}}, nil, nil, ErrInvalidOps},
		{"bad value", []Op{{"retention.ms", OpSet, str("soon")}}, nil, nil, ErrInvalidConfig},
		{"a negative time", []Op{{"message.timestamp.before.max.ms", OpSet, str("-1")}}, nil, nil, ErrInvalidConfig},
	} {
		set, del, err := ResolveOps(TopicKeys(), now, c.ops)
		if !errors.Is(err, c.err) || c.err == nil && err != nil {
			t.Errorf("%s: error %v, want %v", c.name, err, c.err)
		}
		if c.err == nil && (!maps.Equal(set, c.set) || !slices.Equal(del, c.del)) {
			t.Errorf("%s: set %v, delete %v; want %v, %v", c.name, set, del, c.set, c.del)
		}
	}
	readOnly := []Op{{"broker.id", OpSet, str("1")}}
	if _, _, err := ResolveOps(BrokerKeys(), nil, readOnly); !errors.Is(err, ErrInvalidConfig) {
		t.Errorf("read-only key: %v", err)
	}
	static := map[string]string{"broker.id": "1", "num.partitions": "zero"}
	if err := CheckStatic(static); !errors.Is(err, ErrInvalidConfig) {
		t.Errorf("static configs: %v", err)
	}
}

// kafkaOnly lists the Kafka topic configs that have no effect on a topic without other configs. Each has a value that
// Kafka's tutorials and tools set, and a value that Kafka rejects.
var kafkaOnly = []struct{ name, value, bad string }{
	{"compression.gzip.level", "9", "0"}, {"compression.lz4.level", "17", "18"}, {"compression.zstd.level", "-5", "23"},
	{"delete.retention.ms", "100", "-1"}, {"file.delete.delay.ms", "0", "-1"}, {"flush.messages", "1", "0"},
	{"flush.ms", "1000", "-1"},
	{"follower.replication.throttled.replicas", "0:1,1:2", "0"},
	{"leader.replication.throttled.replicas", "*", "*,0:1"},
	{"index.interval.bytes", "0", "-1"}, {"local.retention.bytes", "-2", "-3"}, {"local.retention.ms", "1000", "-3"},
	{"max.compaction.lag.ms", "1", "0"}, {"min.cleanable.dirty.ratio", "0.01", "1.1"},
	{"min.compaction.lag.ms", "1", "-1"},
	{"preallocate", "TRUE", "yes"}, {"remote.log.copy.disable", "true", "1"},
	{"remote.log.delete.on.disable", "true", "1"},
	{"remote.storage.enable", "false", "true"}, {"segment.index.bytes", "4", "3"}, {"segment.jitter.ms", "1", "-1"},
}

func TestKafkaOnlyKeys(t *testing.T) {
	set := map[string]string{"message.timestamp.before.max.ms": "1000"}
	for _, k := range kafkaOnly {
		set[k.name] = k.value
		if err := checkValue(topicKeys, k.name, k.bad); !errors.Is(err, ErrInvalidConfig) {
			t.Errorf("%s=%s: %v", k.name, k.bad, err)
		}
	}
	if err := checkChange(topicKeys, set, nil); err != nil {
		t.Fatal(err)
	}
	top := Topic{Configs: set, Partitions: make([]Partition, 1)}
	v := View{Image: emptyImage()}
	for _, c := range v.TopicConfigs(&top) {
		if want, ok := set[c.Key.Name]; ok && (c.Value != want || c.Source != SourceTopic) {
			t.Errorf("%s=%s from %d is shown, want %s", c.Key.Name, c.Value, c.Source, want)
		}
	}
	top.Configs["compression.type"] = "zstd"
	if got := v.TopicSettings(&top); got.CompressionType != "zstd" || got.CompressionLevel != -5 {
		t.Errorf("%s at level %d, want zstd at -5", got.CompressionType, got.CompressionLevel)
	}
	delete(top.Configs, "compression.type")
	plain := v.TopicSettings(&Topic{Partitions: top.Partitions})
	plain.PastMS = 1000
	if v.TopicSettings(&top) != plain {
		t.Errorf("settings are %+v, want %+v", v.TopicSettings(&top), plain)
	}
}

// TestOlderReaders checks that an older dyno can read records and snapshots with config keys that it does not know, as
// happens in a rolling upgrade. The test duplicates the older dyno's types. That version rejects unknown fields, but
// checks config keys only when it proposes.
func TestOlderReaders(t *testing.T) {
	type topic struct {
		Name       string            `json:"name"`
		ID         string            `json:"id"`
		CreatedMS  int64             `json:"created_ms"`
		Partitions json.RawMessage   `json:"partitions"`
		Configs    map[string]string `json:"configs"`
	}
	type change struct {
		ID     string            `json:"id"`
		Set    map[string]string `json:"set"`
		Delete []string          `json:"delete"`
	}
	set := map[string]string{}
	for _, k := range kafkaOnly {
		set[k.name] = k.value
	}
	id := ids.TopicID{1}
	made := &CreateTopic{Name: "t", ID: id, Partitions: [][]ids.NodeID{{1}}, Configs: set}
	changed := &SetTopicConfigs{ID: id, Set: set, Delete: []string{"message.timestamp.before.max.ms"}}
	for _, x := range []struct {
		rec  Record
		into any
		got  func(any) map[string]string
	}{
		{made, new(topic), func(v any) map[string]string { return v.(*topic).Configs }},
		{changed, new(change), func(v any) map[string]string { return v.(*change).Set }},
	} {
		b, err := Encode(requestID(1), 1, x.rec)
		if err != nil {
			t.Fatal(err)
		}
		var e struct {
			V    int             `json:"v"`
			ID   string          `json:"id"`
			AtMS int64           `json:"at_ms"`
			Type string          `json:"type"`
			Body json.RawMessage `json:"body"`
		}
		if err := decodeStrict(b, &e); err != nil || e.V != 1 || e.Type != x.rec.kind() {
			t.Fatalf("%s: %v", b, err)
		}
		if err := decodeStrict(e.Body, x.into); err != nil || !maps.Equal(x.got(x.into), set) {
			t.Errorf("%s: %v", e.Body, err)
		}
	}
	img := emptyImage()
	newTopic := &Topic{Name: "t", ID: id, Partitions: make([]Partition, 1), Configs: set}
	img.topics.set(&emptyImage().topics, id, newTopic)
	b, err := img.encode(nil)
	if err != nil {
		t.Fatal(err)
	}
	var snap struct {
		V      int               `json:"v"`
		Topics []json.RawMessage `json:"topics"`
	}
	var old topic
	if err := json.Unmarshal(b, &snap); err != nil || snap.V != 1 {
		t.Fatalf("%s: %v", b, err)
	}
	if err := decodeStrict(snap.Topics[0], &old); err != nil || !maps.Equal(old.Configs, set) {
		t.Errorf("%s: %v", snap.Topics[0], err)
	}
}

// TestBatchSizes checks that the error for an oversized value includes the limit, and that an oversized value that is
// already set is clamped to the limit.
func TestBatchSizes(t *testing.T) {
	v := View{Image: emptyImage(), BatchBytesMax: 5000, Static: map[string]string{"message.max.bytes": "6000"}}
	for value, good := range map[string]bool{"5000": true, " 5001": false} {
		err := v.CheckSizes(topicKeys, map[string]string{"max.message.bytes": value, "segment.bytes": "1073741824"})
		if (err == nil) != good ||
			!good && !(errors.Is(err, ErrInvalidConfig) && strings.Contains(err.Error(), "5000")) {
			t.Errorf("%s: %v", value, err)
		}
	}
	own := Topic{Configs: map[string]string{"max.message.bytes": "104857600"}, Partitions: make([]Partition, 1)}
	for _, top := range []*Topic{&own, {Partitions: own.Partitions}} {
		if got := v.TopicSettings(top).MaxMessageBytes; got != 5000 {
			t.Errorf("%v: effective limit is %d bytes", top.Configs, got)
		}
	}
	var got []string
	for _, l := range v.Layers(find(topicKeys, "max.message.bytes"), &own) {
		got = append(got, l.Key.Name+"="+l.Value)
	}
	want := []string{"max.message.bytes=5000", "message.max.bytes=5000", "message.max.bytes=5000"}
	if !slices.Equal(got, want) {
		t.Errorf("layers %v, want %v", got, want)
	}
}

// TestDocs checks that docs/configs.md matches the key tables. With -rewrite it updates the page.
func TestDocs(t *testing.T) {
	const page = "../../docs/configs.md"
	b, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	obeyed, idle := "| config | default | |\n|---|---|---|\n", "| config | why |\n|---|---|\n"
	for _, k := range TopicKeys() {
		if k.NoEffect {
			idle += fmt.Sprintf("| `%s` | %s |\n", k.Name, k.Doc)
		} else {
			obeyed += fmt.Sprintf("| `%s` | %s | %s |\n", k.Name, k.Default, k.Doc)
		}
	}
	brokers, groups := "| config | default | |\n|---|---|---|\n", "| config | default | |\n|---|---|---|\n"
	for _, k := range BrokerKeys() {
		brokers += fmt.Sprintf("| `%s` | %s | %s |\n", k.Name, k.Default, k.Doc)
	}
	for _, k := range GroupKeys() {
		groups += fmt.Sprintf("| `%s` | %s | %s |\n", k.Name, k.Default, k.Doc)
	}
	want := string(b)
	for mark, table := range map[string]string{"topic configs": obeyed, "no effect": idle, "broker configs": brokers,
		"group configs": groups} {
		re := regexp.MustCompile(`(?s)(<!-- ` + mark + `[^\n]*-->\n).*?(<!-- end -->)`)
		want = re.ReplaceAllString(want, "${1}"+strings.ReplaceAll(table, "$", "$$")+"${2}")
	}
	if want == string(b) {
		return
	}
	if f := flag.Lookup("rewrite"); f == nil || f.Value.String() != "true" {
		t.Fatalf("%s does not match the key tables: run this test with -rewrite", page)
	}
	if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}
