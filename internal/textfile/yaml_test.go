package textfile

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
)

type sample struct {
	ID     string        `yaml:"cluster_id,omitempty" doc:"the cluster's id"`
	Node   int32         `yaml:"node_id" doc:"the node's id"`
	Rate   float64       `yaml:"rate" doc:"records/s"`
	Wait   time.Duration `yaml:"wait" doc:"how long"`
	Secure bool          `yaml:"secure" doc:"with TLS"`
	Seed   uint64        `yaml:"seed" doc:"of chance"`
	Peers  []struct {
		Node int    `yaml:"node" doc:"its id"`
		Raft string `yaml:"raft" doc:"its address"`
	} `yaml:"peers"`
	WAL struct {
		Bytes int64  `yaml:"segment_bytes" doc:"of one segment"`
		Limit *int64 `yaml:"limit" doc:"0 is none"`
	} `yaml:"wal"`
	Broker map[string]string `yaml:"broker" doc:"broker configs"`
}

// TestValues: values are parsed from their source text, regardless of YAML 1.1's implicit types.
func TestValues(t *testing.T) {
	for text, want := range map[string]sample{
		"cluster_id: 0123\nnode_id: 010\nrate: 010000":   {ID: "0123", Node: 10, Rate: 10_000},
		"cluster_id: 1_000\nrate: 20_000\nnode_id: 0x1F": {ID: "1_000", Rate: 20_000, Node: 31},
		"cluster_id: 1.10\nnode_id: 1e3":                 {ID: "1.10", Node: 1000},
		"cluster_id: no\nsecure: yes":                    {ID: "no", Secure: true},
		"cluster_id: 2026-01-01\nwait: 1m 30s":           {ID: "2026-01-01", Wait: 90 * time.Second},
		"cluster_id: ' a '\nrate: ' 5 '":                 {ID: " a ", Rate: 5},
		"cluster_id: !!str 07\nnode_id: \"07\"":          {ID: "07", Node: 7},
		"cluster_id:\nnode_id: ~\nwal: null\nbroker:":    {},
		"{\"cluster_id\": \"json\", \"rate\": 5}":        {ID: "json", Rate: 5},
		"node_id:\u00a05\nbroker:\n\u00a0 a: b":          {Node: 5, Broker: map[string]string{"a": "b"}},
		"cluster_id: &a 5\nrate: *a":                     {ID: "5", Rate: 5},
		"%YAML 1.2\n---\n# none\n---\nrate: 7\n...\n":    {Rate: 7},
		"--- {rate: 7}\n---\n":                           {Rate: 7},
		"broker: {a: True, b: 604_800_000, c: 08, d: ~, e: no}": {
			Broker: map[string]string{"a": "true", "b": "604800000", "c": "08", "e": "no"},
		},
	} {
		var got sample
		if d, err := Parse("f", []byte(text)); err != nil {
			t.Errorf("%q: %v", text, err)
		} else if err := d.Decode(&got); err != nil || fmt.Sprint(got) != fmt.Sprint(want) {
			t.Errorf("%q: %+v, %v; want %+v", text, got, err, want)
		}
	}
	var merged sample
	d, err := Parse("f", []byte("peers: [{node: 01, raft: a:1}]\n"+
		"wal: {<<: {limit: 0, segment_bytes: 1}, segment_bytes: 2}"))
	if err == nil {
		err = d.Decode(&merged)
	}
	if err != nil || merged.WAL.Bytes != 2 || merged.WAL.Limit == nil || fmt.Sprint(merged.Peers) != "[{1 a:1}]" {
		t.Errorf("%+v, %v", merged, err)
	}
}

// TestMistakes: each error is one line, gives the position and the expected value, and mentions no Go type.
func TestMistakes(t *testing.T) {
	for text, want := range map[string]string{
		"rate: 5\nratte: 5":          `f:2:1: unknown key "ratte": did you mean rate?`,
		"wal:\n  segment-size: 5":    `f:2:3: unknown key "segment-size": did you mean segment_bytes?`,
		"ClusterID: x":               "did you mean cluster_id?",
		"segment_bytes: 5":           "segment_bytes belongs under wal:",
		"wal.segment_bytes: 5":       "segment_bytes belongs under wal:",
		"wal: {colour: red}":         "the valid keys are segment_bytes, limit",
		"rate: 5\n\nrate: 6":         "f:3:1: rate is already set in line 1",
		"rate: 5\n---\n# b\nrate: 6": "f:4:1: a second document",
		"rate: 5\n---\n---\nrate: 6": "f:4:1: a second document",
		"rate: 20,000":               `f:1:7: rate: "20,000": want a number`,
		"rate: .inf":                 "want a number",
		"node_id: 1.5":               "want a whole number",
		"node_id: 3000000000":        "at most 2147483647",
		"seed: -1":                   "want a whole number, 0 or more",
		"wait: 30":                   `wait: "30": want a duration such as 500ms or 30s`,
		"secure: maybe":              "want true or false",
		"rate: [5]":                  "rate: want a number",
		"wal: 5":                     "wal: want nested keys: segment_bytes, limit",
		"peers: 1@a:1":               "peers: want a list",
		"broker: {a: [1]}":           "a: want one value",
		"cluster_id: *":              "f:1:13: ",
		"cluster_id: *.local":        "put quotes around text that begins with *",
		"```yaml\nrate: 5\n```": "f:1:1: cannot be read as YAML: remove the `, which probably comes from " +
			"Markdown",
		"rate:5":                          "f:1:1: want keys and values, such as key: value",
		"rate = 5":                        "want keys and values",
		"- rate: 5":                       "want keys and values",
		"wal:\n\tsegment_bytes: 5":        "f:2:1: cannot be read as YAML: found a tab",
		"rate: 5\n\tseed: 5":              "f:2:1: cannot be read as YAML: found a tab",
		"rate: 5\n seed: 6":               "indent the keys of a mapping equally",
		"wal: &a {<<: *a}\nrate: 5":       "merge keys (<<) are nested",
		"cluster_id: caf\xe9\nnode_id: 1": "f: not saved as UTF-8: line 1 contains the byte 0xE9",
	} {
		d, err := Parse("f", []byte(text))
		if err == nil {
			err = d.Decode(&sample{})
		}
		said := fmt.Sprint(err)
		if !strings.Contains(said, want) || !strings.HasPrefix(said, "f:") || strings.Contains(said, "\n") {
			t.Errorf("%q: %s\nwant %s", text, said, want)
		}
		if !errors.Is(err, ErrContent) && !errors.Is(err, ErrEncoding) {
			t.Errorf("%q: %v does not match the expected sentinel", text, err)
		}
	}
}

func TestDocument(t *testing.T) {
	d, err := Parse("f", []byte("rate:\nseed: 5\n"))
	if err != nil || fmt.Sprint(d.Keys()) != "[rate seed]" || !d.Empty("rate") || d.Empty("seed") ||
		d.Empty("node_id") {
		t.Errorf("%v, %v", d, err)
	}
	if a, b := d.Errorf("seed", "odd"), d.Errorf("none", "odd"); a.Error() != "f:2:1: odd" || b.Error() != "f: odd" {
		t.Errorf("%v; %v", a, b)
	}
	nested, err := Parse("f", []byte("broker:\n  num.partitions: 3\npeers:\n- raft: a\n- raft: b\n"))
	if at := nested.Errorf("broker.num.partitions", "odd"); err != nil || at.Error() != "f:2:3: odd" {
		t.Errorf("%v, %v", at, err)
	}
	for key, want := range map[string]string{"broker.none": "f:1:1: odd", "peers.1.raft": "f:5:3: odd",
		"peers.2": "f:3:1: odd"} {
		if at := nested.Errorf(key, "odd"); at.Error() != want {
			t.Errorf("%s: %v", key, at)
		}
	}
	var known []string
	for _, k := range Keys(sample{}) {
		known = append(known, k.Name)
	}
	const want = "cluster_id node_id rate wait secure seed peers.node peers.raft wal.segment_bytes wal.limit broker"
	if got := strings.Join(known, " "); got != want {
		t.Errorf("keys %s\nwant %s", got, want)
	}
}
