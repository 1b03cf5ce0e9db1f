package loadgen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

// apply reads text as a workload file into cfg, as if the listed flags were given.
func apply(t *testing.T, text string, cfg *Config, flags ...string) error {
	t.Helper()
	_, err := read(t, text, cfg, flags...)
	return err
}

func read(t *testing.T, text string, cfg *Config, flags ...string) ([]string, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "w.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return ReadWorkload(path, cfg, func(f string) bool { return slices.Contains(flags, f) })
}

func TestWorkloadFile(t *testing.T) {
	const full = `# a shop, typed in haste
size: lognormal:1024:0.5
keys: Zipf:1000:1.2
compressibility: 0.6
compression: LZ4
acks: 1
rate: 20000
arrivals: Burst
burst: {period: 2s, duty: 0.1}
warmup: 5s
duration: 60s
seed: 9
`
	cfg := Config{Compression: "zstd"}
	if err := apply(t, full, &cfg, "compression"); err != nil {
		t.Fatal(err)
	}
	want := Config{
		Compression: "zstd", Acks: AcksLeader, Rate: 20_000, Warmup: 5 * time.Second, Duration: time.Minute, Seed: 9,
		Profile: Profile{Arrivals: Burst, BurstPeriod: 2 * time.Second, BurstDuty: 0.1},
		Workload: Workload{Size: Size{Mean: 1024, Sigma: 0.5}, Keys: Keys{Kind: "zipf", Count: 1000, Skew: 1.2},
			Compressibility: 0.6},
	}
	if fmt.Sprintf("%+v", cfg) != fmt.Sprintf("%+v", want) {
		t.Errorf("got  %+v\nwant %+v", cfg, want)
	}
	// A pace flag overrides the file's pace, even if they are of different kinds.
	cfg = Config{ClosedLoop: 4}
	if err := apply(t, full, &cfg, "closed-loop"); err != nil || cfg.Rate != 0 {
		t.Errorf("rate %v, %v", cfg.Rate, err)
	}
	for text, part := range map[string]string{ // file content and the expected part of its one-line error
		"size: 1024\nratee: 5\n":           "w.yaml:2:1: unknown key",
		"rate: fast\n":                     "w.yaml:1:7: rate",
		"burst:\n  period: 1s\n  dutty: 1": "w.yaml:3:3: unknown key",
		"keys: warm\n":                     "keys",
		"duration: 5\n":                    "duration",
		"rate: 5\nduration: 0s\n":          "duration",
		"rate: 5\nduration:\n":             "duration",
		"rate: 5\nrecords: 0\n":            "records",
		"rate: 5\nproducers: 0\n":          "producers",
		"rate: 5\nproducers:\n":            "producers",
		"rate: 5\nsaturate: true\n":        "cannot be combined",
		"rate: 5\nburst: {duty: 0.5}\n":    "w.yaml:2:1: burst does nothing without arrivals: burst",
		"arrivals: often\nrate: 5\n":       `w.yaml:1:1: arrivals "often": want uniform`,
		"rate: 5\ncompression: rar\n":      `w.yaml:2:1: compression "rar": want none`,
		"closed-loop: 5\narrivals: step\n": "w.yaml:2:1: arrivals: step does nothing without rate",
		"rate: 5\nsteps: 3\n":              "steps does nothing without arrivals: step",
		"rate: 5\n---\nrate: 6\n":          "w.yaml:3:1: a second document",
		"rate: 5\nclosed_loop: 6\n":        "did you mean closed-loop?",
	} {
		err := apply(t, text, &Config{})
		if !errors.Is(err, ErrUsage) || !strings.Contains(fmt.Sprint(err), part) ||
			strings.Contains(fmt.Sprint(err), "\n") {
			t.Errorf("%q: %v, want one line with %s", text, err, part)
		}
	}
	if err := ApplyWorkloadFile("no/such/file", &cfg, nil); !errors.Is(err, ErrUsage) {
		t.Errorf("missing file: %v", err)
	}
	if err := apply(t, "", &Config{Rate: 5}); err != nil {
		t.Errorf("an empty file beside a pace: %v", err)
	}
}

// TestNobodyAskedToSaturate: a file with a missing or zero pace is rejected, unless a flag or another key sets the
// pace.
func TestNobodyAskedToSaturate(t *testing.T) {
	for _, text := range []string{"", "\n", "# rate: 5\n", "---\n", "{}", "rate:\n", "rate: null\n", "rate: 0\n",
		"rate: 0.0\nsize: 100\n", "closed-loop:\n",
		"closed-loop: 0\n", "rate:\nclosed-loop: 0\n", "size: 100\n", "saturate: false\n", "saturate:\n"} {
		if err := apply(t, text, &Config{}); !errors.Is(err, ErrUsage) ||
			!strings.Contains(fmt.Sprint(err), "saturate: true") {
			t.Errorf("%q: %v, want an error that explains how to saturate", text, err)
		}
		cfg := Config{Rate: 100}
		if err := apply(t, text, &cfg, "rate"); err != nil || cfg.Rate != 100 {
			t.Errorf("%q below --rate 100: rate %v, %v", text, cfg.Rate, err)
		}
		if err := apply(t, text, &Config{}, "saturate"); err != nil {
			t.Errorf("%q below --saturate: %v", text, err)
		}
	}
	for _, text := range []string{"saturate: true\n", "saturate: yes\nsize: 100\n",
		"rate: 0\nclosed-loop: 4\nproducers: 0\n", "rate: 5\nduration: 10s\nrecords: 0\n"} {
		if err := apply(t, text, &Config{}); err != nil {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestIdleKeys: a key is accepted if a flag overrides the setting it depends on, and a key that a closed loop ignores
// produces a note.
func TestIdleKeys(t *testing.T) {
	const text = "rate: 5\narrivals: burst\nburst: {duty: 0.5}\n"
	for _, flag := range []string{"arrivals", "closed-loop", "saturate"} {
		if err := apply(t, text, &Config{ClosedLoop: 1}, flag); err != nil {
			t.Errorf("below --%s: %v", flag, err)
		}
	}
	if notes, err := read(t, "closed-loop: 8\nproducers: 4\n", &Config{}); err != nil || len(notes) != 1 ||
		!strings.Contains(notes[0], "producers") {
		t.Errorf("%q, %v", notes, err)
	}
}

// openMessaging has every key of a workload of OpenMessaging Benchmark.
const openMessaging = `
name: three topics, halves at random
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
warmupDurationMinutes: 1
`

func TestOpenMessaging(t *testing.T) {
	cfg := Config{Create: true}
	notes, err := read(t, openMessaging, &cfg)
	want := Config{
		Create: true, Partitions: 12, Rate: 7000, Duration: 10 * time.Minute, Warmup: time.Minute, Producers: 6,
		Consumers: 5,
		Workload:  Workload{Size: Size{Fixed: 200}, Keys: Keys{Kind: "uniform", Count: 10_000}, Compressibility: 0.75},
	}
	if fmt.Sprintf("%+v", cfg) != fmt.Sprintf("%+v", want) || err != nil {
		t.Errorf("got  %+v, %v\nwant %+v", cfg, err, want)
	}
	if got := strings.Join(notes, "\n"); len(notes) != 4 || !strings.Contains(got, "topics: 3") ||
		!strings.Contains(got, "subscriptionsPerTopic: 2") || !strings.Contains(got, "payloadFile") ||
		!strings.Contains(got, "consumerBacklogSizeGB") {
		t.Errorf("not named: %s", got)
	}
	for _, k := range OpenMessagingKeys() {
		if !strings.Contains(openMessaging, "\n"+k.Name+": ") {
			t.Errorf("the sample lacks %s", k.Name)
		}
	}
	cfg = Config{Rate: 5, Partitions: 2, Create: true}
	if _, err := read(t, openMessaging, &cfg, "rate", "duration", "partitions"); err != nil || cfg.Rate != 5 ||
		cfg.Duration != 0 || cfg.Partitions != 2 {
		t.Errorf("flags do not override: %+v, %v", cfg, err)
	}
	for text, part := range map[string]string{
		"messageSize: 100\nproducerRate: 0\n": "w.yaml:2:1: producerRate: 0 requests a search for " +
			"the maximum rate: use dyno maxrate",
		"messageSize: 100\n":                                     "sets no pace",
		"producerRate: 5\nkeyDistributor: ROUND\n":               "want NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO",
		"producerRate: 5\ntestDurationMinutes: ${minutes:-15}\n": "want a whole number",
		"producerRate: 5\nmesageSize: 5\n":                       "did you mean messageSize?",
		"rate: 5\nmessageSize: 5\n":                              `unknown key "messageSize"`,
	} {
		if _, err := read(t, text, &Config{}); !errors.Is(err, ErrUsage) || !strings.Contains(fmt.Sprint(err), part) {
			t.Errorf("%q: %v, want %s", text, err, part)
		}
	}
	if _, err := read(t, "producerRate: 0\n", &Config{Rate: 5}, "rate"); err != nil {
		t.Errorf("a search below --rate: %v", err)
	}
}

// TestManyProducers: buffers shrink to fit the total limit if there are many producers, and not otherwise.
func TestManyProducers(t *testing.T) {
	for _, size := range []int{40, 100, 1024, 65536} {
		cfg := Config{Brokers: []string{"a:9092"}, Rate: 5, Producers: 1000,
			Workload: Workload{Size: Size{Fixed: size}}}
		if err := cfg.Validate(); err != nil {
			t.Errorf("%d bytes: %v", size, err)
		}
	}
	few := Config{Rate: 5, Producers: 20}
	if few.setDefaults(); few.BufferedBytesMax != 32<<20 {
		t.Errorf("20 producers buffer %d bytes each", few.BufferedBytesMax)
	}
}
