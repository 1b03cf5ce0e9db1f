package loadgen

import (
	"bytes"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// openMessaging has every key of a workload of OpenMessaging Benchmark.
const openMessaging = `
name: three topics, a quarter at random
topics: 3
partitionsPerTopic: 4
keyDistributor: "KEY_ROUND_ROBIN"
messageSize: 200
payloadFile: "payload/payload-200b.data"
useRandomizedPayloads: true
randomBytesRatio: 0.25
randomizedPayloadPoolSize: 100
subscriptionsPerTopic: 2
consumerPerSubscription: 5
producersPerTopic: 6
producerRate: 7000
consumerBacklogSizeGB: 8
backlogDrainRatio: 0.9
testDurationMinutes: 10
warmupDurationMinutes: 2
sampleRateMillis: 1000
producerRateList: []
messageSizeDistribution: {}
existingTopicList: []
existingProduceTopicList: []
existingConsumeTopicList: []
`

func countUnique(samples [][]byte) int {
	return len(slices.CompactFunc(slices.SortedFunc(slices.Values(samples), bytes.Compare), bytes.Equal))
}

func TestOpenMessaging(t *testing.T) {
	for _, k := range OpenMessagingKeys() {
		if !strings.Contains(openMessaging, "\n"+k.Name+": ") {
			t.Errorf("the sample lacks %s", k.Name)
		}
	}
	cfg, again := Config{Create: true}, Config{Create: true}
	notes, err := read(t, openMessaging, &cfg)
	if err := errors.Join(err, apply(t, openMessaging, &again)); err != nil || !reflect.DeepEqual(cfg, again) {
		t.Fatalf("reading the file twice gives different loads: %v", err)
	}
	s := cfg.Workload.Samples
	want := Config{
		Create: true, Topics: 3, Partitions: 4, Rate: 7000, Duration: 10 * time.Minute, Warmup: 2 * time.Minute,
		Producers: 18, Groups: 2, Consumers: 5, Backlog: 8 << 30, BacklogDrain: 0.9,
		Workload: Workload{Size: Size{Fixed: 200}, Samples: s},
	}
	if !reflect.DeepEqual(cfg, want) {
		t.Errorf("got  %+v\nwant %+v", cfg, want)
	}
	if len(notes) != 1 || !strings.Contains(notes[0], "3 topics have 18 producers and 30 consumers") {
		t.Errorf("notes: %q", notes)
	}
	if len(s.Keys) != 10_000 || countUnique(s.Keys) != 10_000 || len(s.Keys[0]) != 10 {
		t.Errorf("%d keys, %d distinct, such as %q", len(s.Keys), countUnique(s.Keys), s.Keys[0])
	}
	if countUnique(s.Bodies) != 100 || countUnique(s.Bodies[:100]) == 100 {
		t.Errorf("%d distinct values, want 100 that are drawn at random", countUnique(s.Bodies))
	}
	if v := s.Bodies[0]; len(v) != 200 || len(bytes.TrimRight(v, "\x00")) != 50 {
		t.Errorf("want 50 random bytes and 150 zeros: %x", v)
	}
}

// TestOpenMessagingSettings changes one thing at a time. A case starts with the flags' values in the configuration.
func TestOpenMessagingSettings(t *testing.T) {
	const rate = "producerRate: 5\n"
	for _, c := range []struct {
		text, flags string
		cfg         Config
		ok          func(*Config) bool
		note        string
	}{
		{"producerRate: 10000000\n", "", Config{}, func(c *Config) bool {
			return c.mode() == "saturating"
		}, "saturates"},
		{"producerRate: 2000000\n", "", Config{}, func(c *Config) bool { return c.Rate == 2e6 }, ""},
		{"producerRate: 0\n", "rate", Config{Rate: 5}, func(c *Config) bool { return c.Rate == 5 }, ""},
		{rate + "testDurationMinutes: 5\n", "", Config{}, func(c *Config) bool { return c.Warmup == time.Minute }, ""},
		{rate + "testDurationMinutes: 5\nwarmupDurationMinutes: 0\n", "", Config{},
			func(c *Config) bool { return c.Warmup == 0 }, ""},
		{rate + "testDurationMinutes: 5\n", "duration", Config{Duration: time.Second},
			func(c *Config) bool { return c.Warmup == time.Second && c.Duration == time.Second }, ""},
		{rate + "subscriptionsPerTopic: 0\nconsumerPerSubscription: 4\n", "", Config{},
			func(c *Config) bool { return !c.consumes() && c.Groups == 0 }, ""},
		{rate + "partitionsPerTopic: 4\n", "", Config{}, func(c *Config) bool { return c.Partitions == 0 },
			"partitionsPerTopic is ignored without --create"},
		{rate + "tool: x\n", "", Config{}, func(c *Config) bool { return c.Rate == 5 }, `unknown key "tool"`},
		{rate + "keyDistributor: RANDOM_NANO\n", "", Config{},
			func(c *Config) bool {
				return c.Workload.Keys.Kind == "uniform" && len(c.Workload.Samples.Keys) == 1e4
			}, ""},
		{rate + "messageSize: 8\nuseRandomizedPayloads: true\n", "", Config{},
			func(c *Config) bool {
				return len(c.Workload.Samples.Values[0]) == 8
			}, "record header"},
		{rate + "existingTopicList: [a, b]\ntopics: 0\nproducersPerTopic: 2\n", "topic", Config{Topic: "a,b"},
			func(c *Config) bool { return c.Producers == 4 && c.Topics == 0 }, "2 topics"},
		{strings.Replace(openMessaging, "Ratio: 0.9", "Ratio: 0", 1), "", Config{},
			func(c *Config) bool { return c.BacklogDrain > 0 && c.BacklogDrain < 1e-9 }, "3 topics"},
		{openMessaging, "topics", Config{Topics: 10}, func(c *Config) bool { return c.Producers == 60 }, "10 topics"},
		{openMessaging, "consumers", Config{Create: true},
			func(c *Config) bool { return c.Groups == 0 && c.Backlog == 0 && c.BacklogDrain == 0 }, ""},
		{openMessaging, "records", Config{Records: 5},
			func(c *Config) bool { return c.Groups == 2 && c.Backlog == 0 && c.BacklogDrain == 0 }, "backlog is ign"},
		{openMessaging, "size keys", Config{},
			func(c *Config) bool {
				return c.Workload.Samples == nil && c.Workload.Compressibility == 0.75
			}, "3 topics"},
	} {
		notes, err := read(t, c.text, &c.cfg, strings.Fields(c.flags)...)
		if got := strings.Join(notes, "\n"); err != nil || !c.ok(&c.cfg) || !strings.Contains(got, c.note) ||
			c.note == "" && got != "" {
			t.Errorf("%q with the flags %q: %+v, %q, %v", c.text, c.flags, c.cfg, notes, err)
		}
	}
	for text, part := range map[string]string{
		"messageSize: 100\nproducerRate: 0\n": "w.yaml:2:1: producerRate: 0 requests a search for " +
			"the maximum rate: use dyno maxrate --workload",
		"messageSize: 100\n":                                        "sets no pace",
		"rate: 5\nmessageSize: 5\n":                                 `unknown key "messageSize"`,
		rate + "keyDistributor: ROUND\n":                            "want NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO",
		rate + "testDurationMinutes: ${minutes:-15}\n":              "want a whole number",
		rate + "mesageSize: 5\n":                                    "did you mean messageSize?",
		rate + "messageSize: -1\n":                                  "messageSize -1: want 1 to",
		rate + "useRandomizedPayloads: true\nrandomBytesRatio: 2\n": "randomBytesRatio of 0 to 1",
		rate + "existingTopicList: [a, b]\n":                        `give --topic "a,b"`,
		rate + "existingConsumeTopicList: [a]\n":                    "give --topic",
	} {
		if _, err := read(t, text, &Config{}); !errors.Is(err, ErrUsage) || !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("%q: %v, want %s", text, err, part)
		}
	}
}

func TestOpenMessagingWithTooManyClients(t *testing.T) {
	alone := Config{Topics: 5000}
	notes, err := read(t, openMessaging, &alone, "topics")
	if err != nil || alone.Producers != sharedClients || alone.Consumers != sharedClients || alone.Groups != 0 {
		t.Errorf("without agents: %+v, %v", alone, err)
	}
	if want := "30000 producers and 50000 consumers need --agents 3"; !strings.Contains(fmt.Sprint(notes), want) {
		t.Errorf("the notes %q lack %q", notes, want)
	}
	onAgents := Config{Topics: 5000}
	_, err = read(t, openMessaging, &onAgents, "topics", "agents")
	if err != nil || onAgents.Producers != 30_000 || onAgents.Groups != 2 {
		t.Errorf("with agents: %+v, %v", onAgents, err)
	}
}

func TestOpenMessagingPayloadFile(t *testing.T) {
	binary, text := strings.Repeat("\xff\r\n\x00", 10), strings.Repeat("a", 40)
	files := map[string]string{"payload/one": binary, "payload/dir/1": text, "payload/dir/2": binary,
		"payload/short": "a"}
	for _, name := range []string{"one", "dir", "short", "missing"} {
		files["deploy/workloads/"+name] = "producerRate: 5\nmessageSize: 40\npayloadFile: payload/" + name
	}
	root := writeFiles(t, files)
	bodies := func(name string) (string, error) {
		var cfg Config
		notes, err := ReadWorkload(filepath.Join(root, "deploy/workloads", name), &cfg, nil)
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%s %s", cfg.Workload.Samples.Bodies, notes), nil
	}
	for name, want := range map[string]string{"one": "[" + binary + "] []", "dir": "[" + text + " " + binary + "] []"} {
		if got, err := bodies(name); got != want {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	if got, err := bodies("missing"); !regexp.MustCompile(`^\[[0-9a-f]{40}\] .*was not found`).MatchString(got) {
		t.Errorf("a missing payload: %q, %v", got, err)
	}
	if _, err := bodies("short"); !strings.Contains(fmt.Sprint(err), "has 1 bytes, but messageSize is 40") {
		t.Errorf("a short payload: %v", err)
	}
	t.Chdir(writeFiles(t, map[string]string{"payload/one": text}))
	if got, err := bodies("one"); got != "["+text+"] []" {
		t.Errorf("the working directory does not come first: %q, %v", got, err)
	}
}

func TestOpenMessagingShapes(t *testing.T) {
	var cfg Config
	err := apply(t, "messageSizeDistribution: {16KB-32KB: 3, 0-256: 1}\nproducerRate: 5\n"+
		"producerRateList: [[0, 100], [1, 0, 300]]\n", &cfg)
	if err != nil || cfg.Workload.Size.String() != "0-256=0.25, 16384-32768=0.75" || cfg.Rate != 200 ||
		cfg.Profile.Curve.Length() != time.Hour {
		t.Errorf("%v, %+v", err, cfg)
	}
}
