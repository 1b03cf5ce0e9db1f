package loadgen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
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
		"rate: fast\n":                     "w.yaml:1:1: rate",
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

func TestApplicationKeys(t *testing.T) {
	path := filepath.Join(writeFiles(t, map[string]string{"v": "value\n", "k/1": "key", "h": `{"a": "b"}`, "w.yaml": `
rate: 5
topics: 2
partitions: 3
topic-config: {retention.ms: 600_000, cleanup.policy: "compact,delete"}
groups: 4
rebalance-every: 5s
backlog: 1.5 GiB
backlog-drain: 0.5
batch-bytes: 16_384
client-id: shop
values-from: v
keys-from: k
headers-from: ./h
`}), "w.yaml")
	load := func(cfg Config, flags ...string) (Config, string) {
		notes, err := ReadWorkload(path, &cfg, func(f string) bool { return slices.Contains(flags, f) })
		if err != nil {
			t.Fatal(err)
		}
		return cfg, strings.Join(notes, "\n")
	}
	cfg, notes := load(Config{Create: true, TopicConfigs: map[string]string{"retention.ms": "1"}}, "topic-config")
	want := Config{Create: true, Rate: 5, Topics: 2, Partitions: 3, Groups: 4, RebalanceEvery: 5 * time.Second,
		TopicConfigs: map[string]string{"retention.ms": "1", "cleanup.policy": "compact,delete"}, Backlog: 3 << 29,
		BacklogDrain: 0.5, BatchBytes: 16384, ClientID: "shop", Workload: Workload{Samples: cfg.Workload.Samples}}
	cfg.Workload.Samples.Sources = nil
	if samples := fmt.Sprintf("%s", *cfg.Workload.Samples); !reflect.DeepEqual(cfg, want) || notes != "" ||
		samples != "{[value] [] [key] [[{a b}]] map[]}" {
		t.Errorf("got  %+v, %s, %q\nwant %+v", cfg, samples, notes, want)
	}
	cfg, notes = load(Config{}, "size", "groups", "backlog")
	if cfg.Partitions != 0 || cfg.TopicConfigs != nil || cfg.Workload.Samples.Values != nil ||
		cfg.RebalanceEvery != 0 ||
		cfg.BacklogDrain != 0 || strings.Count(notes, "is ignored") != 3 {
		t.Errorf("without --create, and with --size, --groups 0 and --backlog 0: %+v, %q", cfg, notes)
	}
	self := "rate: 5\nvalues-from: w.yaml\n"
	for text, part := range map[string]string{
		self + "size: 100\n":             "w.yaml:3:1: size does nothing with values-from",
		self + "compressibility: 0.5\n":  "compressibility does nothing with values-from",
		"rate: 5\nkeys-from: none\n":     "w.yaml:2:1: keys-from: stat ",
		"rate: 5\nvalues-from: ''\n":     "values-from is empty",
		"rate: 5\ntopics: 0\n":           "topics: want a value above 0",
		"rate: 5\nbatch-bytes: 0\n":      "batch-bytes: want a value above 0",
		"rate: 5\nbacklog: 1,5GB\n":      `backlog "1,5GB": want bytes`,
		"rate: 5\nbacklog: -1\n":         "want bytes",
		"rate: 5\nbacklog: 9EiB\n":       "want bytes",
		"rate: 5\ntopic-config: [a=b]\n": "want keys and values",
	} {
		if err := apply(t, text, &Config{}); !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), part) {
			t.Errorf("%q: %v, want %s", text, err, part)
		}
	}
}

func TestTransactionKeys(t *testing.T) {
	const text = "rate: 5\ntransactions: true\ncommit-every: 1s\nabort-share: 0.1\nisolation: READ_COMMITTED\n" +
		"tombstones: 0.2\n"
	want := Config{Rate: 5, Transactions: true, CommitEvery: time.Second, AbortShare: 0.1, Isolation: ReadCommitted,
		Tombstones: 0.2}
	var cfg Config
	if err := apply(t, text, &cfg); err != nil || !reflect.DeepEqual(cfg, want) {
		t.Errorf("got  %+v, %v\nwant %+v", cfg, err, want)
	}
	cfg, want = Config{}, Config{Rate: 5, Tombstones: 0.2}
	if err := apply(t, text, &cfg, "transactions", "consumers"); err != nil || !reflect.DeepEqual(cfg, want) {
		t.Errorf("with --transactions=false and --consumers 0: got %+v, %v", cfg, err)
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

// The client's settings are keys of a workload file, and a flag takes precedence.
func TestWorkloadFileSetsClient(t *testing.T) {
	var cfg Config
	err := apply(t,
		"rate: 1\ngroup-protocol: consumer\nfetch-min-bytes: 64KiB\nclient-rack: a\nretry-backoff-ms: 50\n",
		&cfg, "client-rack")
	want := ClientSettings{GroupProtocol: ConsumerProtocol, FetchMinBytes: 64 << 10,
		RetryBackoff: 50 * time.Millisecond}
	if err != nil || cfg.Client != want {
		t.Errorf("got %+v, %v; want %+v", cfg.Client, err, want)
	}
}
