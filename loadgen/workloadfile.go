package loadgen

import (
	"os"
	"slices"
	"strings"
	"time"

	"dyno/internal/textfile"
)

// workloadFile is the YAML form of a workload. If a key has the name of a flag, it means the same as that flag. All
// keys are optional, except that either the file or a flag must set the pace: rate, closed-loop or saturate. To
// saturate the cluster, the file must say `saturate: true`. A rate of 0 is rejected.
type workloadFile struct {
	Rate       float64 `yaml:"rate" doc:"the rate in records per second, summed over all producers"`
	ClosedLoop int     `yaml:"closed-loop" doc:"the number of closed-loop clients, each with one record in flight; replaces rate"`
	Saturate   bool    `yaml:"saturate" doc:"if true, send as fast as the cluster allows; replaces rate"`

	Duration time.Duration `yaml:"duration" doc:"length of the timed window, such as 60s (default 30s)"`
	Records  int64         `yaml:"records" doc:"the number of records after which the load ends; replaces duration"`
	Warmup   time.Duration `yaml:"warmup" doc:"duration of the unmeasured load before the timed window (default none)"`

	UntilSteady bool          `yaml:"until-steady" doc:"if true, end the window early once the load is steady"`
	SteadyFor   time.Duration `yaml:"steady-for" doc:"how long the load must be steady before the window ends early (default 60s)"`

	Size            string  `yaml:"size" doc:"value size in bytes, or lognormal:MEAN[:SIGMA[:MAX]] (default 1024)"`
	Keys            string  `yaml:"keys" doc:"none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]"`
	Compressibility float64 `yaml:"compressibility" doc:"fraction of a value that compression can remove, 0 to 1 (default 0)"`
	Compression     string  `yaml:"compression" doc:"none, gzip, snappy, lz4 or zstd (default none)"`

	Arrivals string `yaml:"arrivals" doc:"the arrival pattern at a fixed rate: uniform, poisson, burst or step (default uniform)"`
	Burst    struct {
		Period time.Duration `yaml:"period" doc:"the time from the start of one burst to the next (default 1s)"`
		Duty   float64       `yaml:"duty" doc:"the fraction of a period that a burst lasts, up to 1 (default 0.2)"`
	} `yaml:"burst"`
	Steps int `yaml:"steps" doc:"the number of steps up to the full rate, if arrivals is step (default 5)"`

	Acks      string        `yaml:"acks" doc:"all, 1 or 0 (default all)"`
	Linger    time.Duration `yaml:"linger" doc:"how long a client waits to fill a batch (default 0)"`
	Producers int           `yaml:"producers" doc:"number of producers (default 2)"`
	Consumers int           `yaml:"consumers" doc:"number of consumers that measure end-to-end latency (default 0)"`
	Seed      uint64        `yaml:"seed" doc:"random seed for schedule, sizes, keys and payload (default 1)"`
}

// WorkloadKeys lists the keys of a workload file and what they mean.
func WorkloadKeys() []textfile.Key { return textfile.Keys(workloadFile{}) }

// Each of these lists is a group of mutually exclusive settings. A flag overrides every key of its group in the file.
var (
	paces = []string{"rate", "closed-loop", "saturate"}
	ends  = []string{"duration", "records"}
)

// ApplyWorkloadFile is like ReadWorkload, but discards the notes about ignored settings.
func ApplyWorkloadFile(path string, cfg *Config, given func(flag string) bool) error {
	_, err := ReadWorkload(path, cfg, given)
	return err
}

// ReadWorkload reads a YAML workload into cfg. It skips the settings that a flag overrides, and uses the callback to
// ask whether a flag was given. It also accepts OpenMessaging Benchmark workloads. Each returned note is a sentence
// about a setting in the file that the load generator cannot apply as written. Errors wrap ErrUsage and include the
// file, line and column. The file, a flag or cfg must set the pace (rate, closed-loop or saturate).
func ReadWorkload(path string, cfg *Config, given func(flag string) bool) (notes []string, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, usage("workload: %w", err)
	}
	doc, err := textfile.Parse(path, raw)
	if err != nil {
		return nil, usage("workload %w", err)
	}
	w := workloadReader{doc: doc, given: given, keys: doc.Keys()}
	if w.given == nil {
		w.given = func(string) bool { return false }
	}
	if isOpenMessaging(w.keys) {
		err = w.translate(cfg)
	} else {
		err = doc.Decode(&w.file)
	}
	if err != nil {
		return nil, usage("workload %w", err)
	}
	for _, key := range w.keys {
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
	return w.notes, w.checkUnused(cfg)
}

// workloadReader holds the state for reading one workload file.
type workloadReader struct {
	doc   *textfile.Document
	file  workloadFile
	given func(flag string) bool
	keys  []string          // the keys present in the file
	from  map[string]string // original name of each translated key; nil if the file was not translated
	notes []string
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
		return slices.ContainsFunc(paces, w.given)
	case slices.Contains(ends, key):
		return slices.ContainsFunc(ends, w.given)
	case key == "until-steady" || key == "steady-for":
		return w.given(key) || w.given("records")
	case key == "arrivals":
		return w.given("arrivals") || w.given("closed-loop") || w.given("saturate")
	}
	return w.given(key)
}

// apply copies the value of one key to cfg.
func (w *workloadReader) apply(cfg *Config, key string) (err error) {
	f := &w.file
	switch key {
	case "size":
		cfg.Workload.Size, err = ParseSize(strings.ToLower(strings.ReplaceAll(f.Size, "_", "")))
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
	case "rate":
		cfg.Rate = f.Rate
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
		cfg.Producers = f.Producers
	case "consumers":
		cfg.Consumers = f.Consumers
	case "linger":
		cfg.Linger = f.Linger
	case "seed":
		cfg.Seed = f.Seed
	}
	return err
}

// checkPace rejects a workload that sets none of rate, closed-loop and saturate, because it would saturate the cluster
// by accident. It also rejects zero values that would silently be replaced by their defaults.
func (w *workloadReader) checkPace(cfg *Config) error {
	const ways = "set rate or closed-loop, or set saturate: true to send as fast as the cluster allows"
	paced := cfg.Rate != 0 || cfg.ClosedLoop != 0
	switch {
	case w.overridden("rate"):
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
	if w.has("producers") && cfg.Producers == 0 && cfg.ClosedLoop == 0 && !w.given("producers") {
		return w.keyError("producers", "producers: want a value above 0")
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
		w.notes = append(w.notes, "producers is ignored, because closed-loop sets the number of clients")
	}
	return nil
}
