package loadgen

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/internal/textfile"
)

// workloadFile is the YAML form of a workload. If a key has the name of a flag, it means the same as that flag. All
// keys are optional, except that either the file or a flag must set the pace: rate, closed-loop or saturate. To
// saturate the cluster, the file must say `saturate: true`. A rate of 0 is rejected.
type workloadFile struct {
	Rate       string          `yaml:"rate" doc:"the mean rate of all producers: records per second such as 10k, or bytes such as 5MB/s"`
	RateCurve  textfile.Inline `yaml:"rate-curve" doc:"the rate over time: equal steps such as [100, 500, 0], or points such as {0s: 100, 1m: 5k}"`
	ClosedLoop int             `yaml:"closed-loop" doc:"the number of closed-loop clients, each with one record in flight; replaces rate"`
	Saturate   bool            `yaml:"saturate" doc:"if true, send as fast as the cluster allows; replaces rate"`

	Duration time.Duration `yaml:"duration" doc:"length of the timed window, such as 60s (default 30s)"`
	Records  int64         `yaml:"records" doc:"the number of records after which the load ends; replaces duration"`
	Warmup   time.Duration `yaml:"warmup" doc:"duration of the unmeasured load before the timed window (default none)"`

	UntilSteady bool          `yaml:"until-steady" doc:"if true, end the window early once the load is steady"`
	SteadyFor   time.Duration `yaml:"steady-for" doc:"how long the load must be steady before the window ends early (default 60s)"`

	Size            textfile.Inline `yaml:"size" doc:"value size (default 1024), a mix such as {100: 9, 1KB-64KB: 1}, or lognormal:MEAN[:SIGMA[:MAX]]"`
	HeaderBytes     string          `yaml:"header-bytes" doc:"size of a generated record header (default none)"`
	Keys            string          `yaml:"keys" doc:"none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]"`
	Compressibility float64         `yaml:"compressibility" doc:"fraction of a value that compression can remove, 0 to 1 (default 0)"`
	Compression     string          `yaml:"compression" doc:"none, gzip, snappy, lz4 or zstd (default none)"`

	ValuesFrom  string `yaml:"values-from" doc:"text file with one value per line, or directory with one value per file; replaces size"`
	KeysFrom    string `yaml:"keys-from" doc:"text file with one key per line, or directory with one key per file"`
	HeadersFrom string `yaml:"headers-from" doc:"text file with one JSON object of record headers per line"`

	Arrivals string `yaml:"arrivals" doc:"the arrival pattern at a fixed rate: uniform, poisson, burst or step (default uniform)"`
	Burst    struct {
		Period time.Duration `yaml:"period" doc:"the time from the start of one burst to the next (default 1s)"`
		Duty   float64       `yaml:"duty" doc:"the fraction of a period that a burst lasts, up to 1 (default 0.2)"`
	} `yaml:"burst"`
	Steps int `yaml:"steps" doc:"the number of steps up to the full rate, if arrivals is step (default 5)"`

	Acks      string        `yaml:"acks" doc:"all, 1 or 0 (default all)"`
	Linger    time.Duration `yaml:"linger" doc:"how long a client waits to fill a batch (default 0)"`
	Producers int           `yaml:"producers" doc:"number of producers (default 2); with 0, the consumers read what other clients write"`
	Seed      uint64        `yaml:"seed" doc:"random seed for schedule, sizes, keys and payload (default 1)"`

	BatchBytes string `yaml:"batch-bytes" doc:"maximum size of a batch before compression, such as 16KiB (default 1MB)"`
	ClientID   string `yaml:"client-id" doc:"the client id, which quotas can refer to (default dyno-load)"`

	Topics       int               `yaml:"topics" doc:"number of topics; above 1, they are named TOPIC-0, TOPIC-1 and so on (default 1)"`
	Partitions   int               `yaml:"partitions" doc:"with --create: number of partitions of each topic (default 8)"`
	TopicConfigs map[string]string `yaml:"topic-config" doc:"with --create: a map of topic configs, such as retention.ms: 600000"`

	TopicWeights     textfile.Inline `yaml:"topic-weights" doc:"the shares of the topics, such as [8, 1, 1]; also sets the number of topics"`
	PartitionWeights textfile.Inline `yaml:"partition-weights" doc:"the shares of a topic's partitions, such as [5, 1, 1, 1], or one such list for each topic"`

	Consumers      int           `yaml:"consumers" doc:"number of consumers (default 0); with groups, the members of each group (default 1)"`
	Groups         int           `yaml:"groups" doc:"number of consumer groups per topic; each group receives every record (default 0)"`
	RebalanceEvery time.Duration `yaml:"rebalance-every" doc:"make each group rebalance at this interval (default never)"`
	Backlog        string        `yaml:"backlog" doc:"pause the consumers until they are this far behind, such as 10GiB, then drain the backlog"`
	BacklogDrain   float64       `yaml:"backlog-drain" doc:"the share of the backlog that must be read before duration starts to count (default 1)"`

	Transactions bool          `yaml:"transactions" doc:"if true, send the records in transactions"`
	CommitEvery  time.Duration `yaml:"commit-every" doc:"length of each transaction (default 100ms)"`
	AbortShare   float64       `yaml:"abort-share" doc:"share of the transactions to abort, 0 to 1 (default 0)"`
	Isolation    string        `yaml:"isolation" doc:"read_committed (default with transactions) or read_uncommitted"`
	Tombstones   float64       `yaml:"tombstones" doc:"share of the records that delete their key, 0 to 1"`

	SLO textfile.Inline `yaml:"slo" doc:"limits for dyno load, such as [p99=10ms, errors=0] or {p99: 10ms}"`

	Client clientFile `yaml:",inline"`
}

// WorkloadKeys lists the keys of a workload file and what they mean.
func WorkloadKeys() []textfile.Key { return textfile.Keys(workloadFile{}) }

// Each of these lists is a group of mutually exclusive settings. A flag overrides every key of its group in the file.
var (
	paces = []string{"rate", "closed-loop", "saturate"}
	ends  = []string{"duration", "records"}
)

// ParseBytes parses a number of bytes with an optional unit, such as 16384, 500MB or 1.5GiB. Errors wrap ErrUsage.
func ParseBytes(setting, text string) (int64, error) {
	n, err := humanize.ParseBytes(strings.ReplaceAll(text, "_", ""))
	if err != nil || n > math.MaxInt64 || strings.Contains(text, ",") { // 1,500 is ambiguous
		return 0, usage("%s %q: want bytes with an optional unit, such as 16384, 500MB or 1.5GiB", setting, text)
	}
	return int64(n), nil
}

// ApplyWorkloadFile is like ReadWorkload, but discards the notes about ignored settings.
func ApplyWorkloadFile(path string, cfg *Config, given func(flag string) bool) error {
	_, err := ReadWorkload(path, cfg, given)
	return err
}

// ReadWorkload reads a YAML workload into cfg. It skips the settings that a flag overrides, and uses the callback to
// ask whether a flag was given. It also accepts OpenMessaging Benchmark workloads. Each returned note is a sentence
// about a setting in the file that the load generator cannot apply as written. Errors wrap ErrUsage and include the
// file, line and column. The file, a flag or cfg must set the pace (rate, closed-loop or saturate). Paths in the
// file are relative to the file's directory. The partition count and the topic configs apply only if cfg.Create is set.
func ReadWorkload(path string, cfg *Config, given func(flag string) bool) (notes []string, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, usage("workload: %w", err)
	}
	doc, err := textfile.Parse(path, raw)
	if err != nil {
		return nil, usage("workload %w", err)
	}
	w := workloadReader{doc: doc, dir: filepath.Dir(path), given: given, keys: doc.Keys()}
	if w.given == nil {
		w.given = func(string) bool { return false }
	}
	w.noConsumers = w.given("consumers") && cfg.Consumers == 0
	w.flagEndsWindow = w.given("records") || w.given("until-steady") && cfg.UntilSteady
	if isOpenMessaging(w.keys) {
		err = w.translate(cfg)
	} else {
		err = doc.Decode(&w.file)
	}
	if err != nil {
		return nil, usage("workload %w", err)
	}
	for _, key := range w.inOrder() {
		if w.overridden(key) || doc.Empty(key) {
			continue
		}
		if err := w.apply(cfg, key); err != nil {
			return nil, w.keyError(key, "%s", strings.TrimPrefix(err.Error(), ErrUsage.Error()+": "))
		}
	}
	if err := w.checkPace(cfg); err != nil {
		return nil, err
	}
	if err := cmp.Or(w.checkUnused(cfg), w.checkValues()); err != nil {
		return nil, err
	}
	return w.notes, nil
}

// workloadReader holds the state for reading one workload file.
type workloadReader struct {
	doc   *textfile.Document
	dir   string // the directory of the file
	file  workloadFile
	given func(flag string) bool
	keys  []string          // the keys present in the file
	from  map[string]string // original name of each translated key; nil if the file was not translated
	notes []string

	noConsumers    bool // whether the flag --consumers 0 was given
	flagEndsWindow bool // whether --records or --until-steady was given; both exclude a backlog
}

func (w *workloadReader) note(format string, args ...any) {
	w.notes = append(w.notes, fmt.Sprintf(format, args...))
}

// inOrder returns the keys of the file, with each key after the keys on which its meaning depends.
func (w *workloadReader) inOrder() []string {
	last := []string{"topic-weights", "rate-curve", "rate"}
	return slices.SortedStableFunc(slices.Values(w.keys), func(a, b string) int {
		return slices.Index(last, a) - slices.Index(last, b)
	})
}

func (w *workloadReader) has(key string) bool { return slices.Contains(w.keys, key) }

// keyError returns an ErrUsage that points to a key, or to the file if the key is absent.
func (w *workloadReader) keyError(key, format string, args ...any) error {
	if name, ok := w.from[key]; ok {
		key = name
	}
	return usage("workload %w", w.doc.Errorf(key, format, args...))
}

// overridden reports whether a flag overrides a key.
func (w *workloadReader) overridden(key string) bool {
	switch {
	case slices.Contains(paces, key):
		return slices.ContainsFunc(paces, w.given) || w.given("rate-curve")
	case slices.Contains(ends, key):
		return slices.ContainsFunc(ends, w.given) || w.given("until-stopped")
	case key == "until-steady" || key == "steady-for":
		return w.given(key) || w.given("records") || w.given("until-stopped")
	case key == "rate-curve":
		return slices.ContainsFunc([]string{key, "closed-loop", "saturate", "records", "until-steady"}, w.given)
	case key == "header-bytes":
		return w.given(key) || w.given("headers-from")
	case key == "arrivals":
		return w.given("arrivals") || w.given("closed-loop") || w.given("saturate")
	case key == "size" || key == "compressibility":
		return w.given(key) || w.given("values-from")
	case key == "values-from":
		return w.given(key) || w.given("size") || w.given("compressibility")
	case key == inflightKey:
		return w.given(key) || w.given("inflight")
	case key == "topic-config": // a flag overrides only the config that it names
		return false
	case slices.Contains([]string{"groups", "rebalance-every", "backlog", "backlog-drain", "isolation",
		"processing-time"}, key):
		return w.given(key) || w.noConsumers
	}
	return w.given(key)
}

// apply copies the value of one key to cfg.
func (w *workloadReader) apply(cfg *Config, key string) (err error) {
	f := &w.file
	switch key {
	case "size":
		cfg.Workload.Size, err = ParseSize(strings.ToLower(strings.ReplaceAll(string(f.Size), "_", "")))
	case "keys":
		cfg.Workload.Keys, err = ParseKeys(strings.ToLower(f.Keys))
	case "compressibility":
		cfg.Workload.Compressibility = f.Compressibility
	case "compression":
		cfg.Compression = strings.ToLower(f.Compression)
		if _, known := codecs[cfg.Compression]; !known {
			err = usage("compression %q: want none, gzip, snappy, lz4 or zstd", f.Compression)
		}
	case "acks":
		cfg.Acks, err = ParseAcks(strings.ToLower(f.Acks))
	case "rate", "rate-curve", "topic-weights", "partition-weights", "header-bytes":
		err = w.applyShape(cfg, key)
	case "closed-loop":
		cfg.ClosedLoop = f.ClosedLoop
	case "arrivals":
		cfg.Profile.Arrivals = Arrivals(strings.ToLower(f.Arrivals))
		known := Profile{Arrivals: cfg.Profile.Arrivals}
		known.setDefaults()
		err = known.validate()
	case "burst":
		cfg.Profile.BurstPeriod, cfg.Profile.BurstDuty = f.Burst.Period, f.Burst.Duty
	case "steps":
		cfg.Profile.Steps = f.Steps
	case "warmup":
		cfg.Warmup = f.Warmup
	case "duration":
		cfg.Duration = f.Duration
	case "records":
		cfg.Records = f.Records
	case "until-steady":
		cfg.UntilSteady = f.UntilSteady
	case "steady-for":
		cfg.SteadyFor = f.SteadyFor
	case "producers":
		cfg.Producers, cfg.ConsumeOnly = f.Producers, f.Producers == 0 && cfg.ClosedLoop+f.ClosedLoop == 0
	case "consumers":
		cfg.Consumers = f.Consumers
	case "linger":
		cfg.Linger = f.Linger
	case "seed":
		cfg.Seed = f.Seed
	default:
		if text, ok := f.Client.value(key); ok {
			return cfg.SetClient(key, text)
		}
		return w.applyApplication(cfg, key)
	}
	return err
}

// applyShape is the part of apply that handles the settings of Config.SetShape.
func (w *workloadReader) applyShape(cfg *Config, key string) error {
	f := &w.file
	err := cfg.SetShape(key, map[string]string{"rate": f.Rate, "rate-curve": string(f.RateCurve),
		"topic-weights": string(f.TopicWeights), "partition-weights": string(f.PartitionWeights),
		"header-bytes": f.HeaderBytes}[key])
	if err == nil && key == "rate-curve" && len(cfg.Profile.Curve.Times) == 0 {
		cfg.Profile.Curve.Period = f.Duration
	}
	return err
}

// applyApplication is the part of apply that handles topics, groups, transactions, samples and client settings.
func (w *workloadReader) applyApplication(cfg *Config, key string) (err error) {
	f := &w.file
	if (key == "partitions" || key == "topic-config") && !cfg.Create {
		w.note("%s is ignored without --create", cmp.Or(w.from[key], key))
		return nil
	}
	switch key {
	case "topics":
		cfg.Topics, err = f.Topics, positive(key, f.Topics)
	case "partitions":
		cfg.Partitions, err = f.Partitions, positive(key, f.Partitions)
	case "topic-config":
		maps.Copy(f.TopicConfigs, cfg.TopicConfigs)
		cfg.TopicConfigs = f.TopicConfigs
	case "groups":
		cfg.Groups = f.Groups
	case "rebalance-every":
		if cfg.Groups > 0 || !w.given("groups") {
			cfg.RebalanceEvery = f.RebalanceEvery
		}
	case "backlog":
		if w.flagEndsWindow {
			w.note("the backlog is ignored, because --records or --until-steady ends the window")
			return nil
		}
		cfg.Backlog, err = ParseBytes(key, f.Backlog)
	case "backlog-drain":
		if cfg.Backlog > 0 || !w.given("backlog") && !w.flagEndsWindow {
			cfg.BacklogDrain, err = f.BacklogDrain, positive(key, f.BacklogDrain)
		}
	case "batch-bytes":
		n, err := ParseBytes(key, f.BatchBytes)
		cfg.BatchBytes = int(n)
		return cmp.Or(err, positive(key, n))
	case "transactions":
		cfg.Transactions = f.Transactions
	case "commit-every", "abort-share":
		if w.given("transactions") && !cfg.Transactions {
			return nil
		} else if key == "commit-every" {
			cfg.CommitEvery = f.CommitEvery
		} else {
			cfg.AbortShare = f.AbortShare
		}
	case "isolation":
		cfg.Isolation = strings.ToLower(f.Isolation)
	case "tombstones":
		cfg.Tombstones = f.Tombstones
	case "slo":
		cfg.Limits = []string{string(f.SLO)}
	case "client-id":
		cfg.ClientID = f.ClientID
	case "values-from", "keys-from", "headers-from":
		files := map[string]SampleFiles{"values-from": {Values: w.path(f.ValuesFrom)},
			"keys-from": {Keys: w.path(f.KeysFrom)}, "headers-from": {Headers: w.path(f.HeadersFrom)}}[key]
		if files == (SampleFiles{}) {
			return usage("%s is empty: name a file", key)
		}
		err = files.AddTo(&cfg.Workload)
	}
	return err
}

// positive rejects a zero, which would silently select the default, and negative values.
func positive[T int | int64 | float64](key string, value T) error {
	if value <= 0 {
		return usage("%s: want a value above 0", key)
	}
	return nil
}

// path resolves a path in the file. An empty path stays empty.
func (w *workloadReader) path(name string) string {
	if name == "" || filepath.IsAbs(name) {
		return name
	}
	return filepath.Join(w.dir, name)
}

// checkValues rejects a file that asks for both generated values and the user's own values.
func (w *workloadReader) checkValues() error {
	if w.file.ValuesFrom == "" {
		return nil
	}
	for _, key := range []string{"size", "compressibility"} {
		if w.has(key) && !w.doc.Empty(key) {
			return w.keyError(key, "%s does nothing with values-from, whose values are sent unchanged", key)
		}
		if w.given(key) {
			w.note("values-from is ignored, because --%s selects generated values", key)
		}
	}
	return nil
}

// checkPace rejects a workload that sets none of rate, closed-loop and saturate, because it would saturate the cluster
// by accident. It also rejects zero values that would silently be replaced by their defaults.
func (w *workloadReader) checkPace(cfg *Config) error {
	const ways = "set rate or closed-loop, or set saturate: true to send as fast as the cluster allows"
	paced := cfg.Rate != 0 || cfg.ClosedLoop != 0
	switch {
	case w.overridden("rate") || cfg.ConsumeOnly:
	case w.file.Saturate && paced:
		return w.keyError("saturate", "saturate cannot be combined with rate or closed-loop")
	case paced || w.file.Saturate:
	case len(w.keys) == 0:
		return w.keyError("", "the file is empty: %s", ways)
	default:
		if w.has("saturate") {
			return w.keyError("saturate", "saturate is not true: %s", ways)
		}
		for _, key := range paces {
			if w.has(key) {
				return w.keyError(key, "%s is empty or not positive: %s", key, ways)
			}
		}
		return w.keyError("", "the file sets no pace: %s", ways)
	}
	for _, key := range ends {
		if w.has(key) && cfg.Duration == 0 && cfg.Records == 0 && !w.overridden(key) {
			return w.keyError(key, "%s: want a value above 0", key)
		}
	}
	if w.has("producers") && !w.given("producers") && cfg.Producers == 0 && cfg.ClosedLoop == 0 &&
		(!cfg.ConsumeOnly || cfg.Consumers+cfg.Groups == 0) {
		return w.keyError("producers", "producers: want a value above 0, or 0 with groups or consumers")
	}
	return nil
}

// checkUnused rejects keys that have no effect. It tolerates such a key if a flag overrode the setting on which the key
// depends.
func (w *workloadReader) checkUnused(cfg *Config) error {
	for key, of := range map[string]Arrivals{"burst": Burst, "steps": Step} {
		if w.has(key) && !w.doc.Empty(key) && !w.overridden("arrivals") && cfg.Profile.Arrivals != of {
			return w.keyError(key, "%s does nothing without arrivals: %s", key, of)
		}
	}
	if a := cfg.Profile.Arrivals; w.has("arrivals") && !w.overridden("arrivals") && cfg.Rate == 0 && a != "" &&
		a != Uniform {
		return w.keyError("arrivals", "arrivals: %s does nothing without rate", a)
	}
	if w.has("producers") && cfg.ClosedLoop > 0 && w.file.Producers > 0 && !w.given("closed-loop") {
		w.note("producers is ignored, because closed-loop sets the number of clients")
	}
	return nil
}
