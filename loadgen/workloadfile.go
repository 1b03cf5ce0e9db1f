package loadgen

import (
	"os"
	"slices"
	"strings"
	"time"

	"dyno/internal/textfile"
)

// workloadFile is the YAML form of a workload. The keys that share a name with a flag mean what the flag means. All may
// be left out, but without a flag for the pace the file says how fast, and `saturate: true` rather than `rate: 0`.
type workloadFile struct {
	Rate       float64 `yaml:"rate" doc:"records per second over all producers"`
	ClosedLoop int     `yaml:"closed-loop" doc:"instead of rate: clients that each wait for the answer to one record"`
	Saturate   bool    `yaml:"saturate" doc:"instead of rate: true takes all that the cluster can give"`

	Duration time.Duration `yaml:"duration" doc:"what is measured, such as 60s (default 30s)"`
	Records  int64         `yaml:"records" doc:"instead of duration: end after so many records"`
	Warmup   time.Duration `yaml:"warmup" doc:"load before that, which is not measured (default none)"`

	UntilSteady bool          `yaml:"until-steady" doc:"true ends the window once the load is level, within duration"`
	SteadyFor   time.Duration `yaml:"steady-for" doc:"with until-steady, how long the load must be level (default 60s)"`

	Size            string  `yaml:"size" doc:"record value in bytes, or lognormal:MEAN[:SIGMA[:MAX]] (default 1024)"`
	Keys            string  `yaml:"keys" doc:"none, uniform[:COUNT], zipf[:COUNT[:SKEW]] or hot[:COUNT[:HOT[:SHARE]]]"`
	Compressibility float64 `yaml:"compressibility" doc:"share of a value that a codec can remove, 0 to 1 (default 0)"`
	Compression     string  `yaml:"compression" doc:"none, gzip, snappy, lz4 or zstd (default none)"`

	Arrivals string `yaml:"arrivals" doc:"with rate: uniform, poisson, burst or step (default uniform)"`
	Burst    struct {
		Period time.Duration `yaml:"period" doc:"with arrivals: burst, from one burst to the next (default 1s)"`
		Duty   float64       `yaml:"duty" doc:"share of the period in which records are sent, up to 1 (default 0.2)"`
	} `yaml:"burst"`
	Steps int `yaml:"steps" doc:"with arrivals: step, how many lead to the full rate (default 5)"`

	Acks      string        `yaml:"acks" doc:"all, 1 or 0 (default all)"`
	Linger    time.Duration `yaml:"linger" doc:"how long a client waits to fill a batch (default not at all)"`
	Producers int           `yaml:"producers" doc:"producing clients (default 2)"`
	Consumers int           `yaml:"consumers" doc:"clients that read meanwhile, for the end-to-end latency (default none)"`
	Seed      uint64        `yaml:"seed" doc:"of schedule, sizes, keys and payload (default 1)"`
}

// WorkloadKeys lists the keys of a workload file and what they mean.
func WorkloadKeys() []textfile.Key { return textfile.Keys(workloadFile{}) }

// Settings that exclude each other, as keys and as flags: a flag overrides whichever of them the file names.
var (
	paces = []string{"rate", "closed-loop", "saturate"}
	ends  = []string{"duration", "records"}
)

// ApplyWorkloadFile is ReadWorkload for callers who have no use for the notes.
func ApplyWorkloadFile(path string, cfg *Config, given func(flag string) bool) error {
	_, err := ReadWorkload(path, cfg, given)
	return err
}

// ReadWorkload reads a YAML workload into cfg, but for the settings whose flag was given. It also takes the workloads
// of OpenMessaging Benchmark. Notes are what the file says and the load does not do, a sentence each. Errors wrap
// ErrUsage and carry file, line and column. A file that does not say how fast is one, where no flag and nothing in cfg
// does.
func ReadWorkload(path string, cfg *Config, given func(flag string) bool) (notes []string, err error) {
	raw, err := os.ReadFile(path)
	if err != nil {
		return nil, usage("workload: %w", err)
	}
	doc, err := textfile.Parse(path, raw)
	if err != nil {
		return nil, usage("workload %w", err)
	}
	w := workload{doc: doc, given: given, keys: doc.Keys()}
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
			return nil, w.wrong(key, "%s", strings.TrimPrefix(err.Error(), ErrUsage.Error()+": "))
		}
	}
	if err := w.checkPace(cfg); err != nil {
		return nil, err
	}
	return w.notes, w.checkIdle(cfg)
}

// workload is a file that is being read.
type workload struct {
	doc   *textfile.Document
	file  workloadFile
	given func(flag string) bool
	keys  []string          // that it has
	from  map[string]string // what the file calls a key; nil: the same
	notes []string
}

func (w *workload) has(key string) bool { return slices.Contains(w.keys, key) }

// wrong is an ErrUsage about a key, or about the file where it lacks the key.
func (w *workload) wrong(key, format string, args ...any) error {
	if name, ok := w.from[key]; ok {
		key = name
	}
	return usage("workload %w", w.doc.Errorf(key, format, args...))
}

// overridden says that a flag decides instead of the file.
func (w *workload) overridden(key string) bool {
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

// apply takes over one key.
func (w *workload) apply(cfg *Config, key string) (err error) {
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

// checkPace refuses a load that nobody asked for: without a pace it would take all that the cluster can give. A zero is
// refused, too, where it would silently become the default.
func (w *workload) checkPace(cfg *Config) error {
	const ways = "give rate: or closed-loop:, or saturate: true to take all that the cluster can give"
	paced := cfg.Rate != 0 || cfg.ClosedLoop != 0
	switch {
	case w.overridden("rate"):
	case w.file.Saturate && paced:
		return w.wrong("saturate", "saturate excludes rate and closed-loop")
	case paced || w.file.Saturate:
	case len(w.keys) == 0:
		return w.wrong("", "it is empty: %s", ways)
	default:
		if w.has("saturate") {
			return w.wrong("saturate", "saturate is not true: %s", ways)
		}
		for _, key := range paces {
			if w.has(key) {
				return w.wrong(key, "%s has no value above 0: %s", key, ways)
			}
		}
		return w.wrong("", "it does not say how fast: %s", ways)
	}
	for _, key := range ends {
		if w.has(key) && cfg.Duration == 0 && cfg.Records == 0 && !w.overridden(key) {
			return w.wrong(key, "%s: want a value above 0", key)
		}
	}
	if w.has("producers") && cfg.Producers == 0 && cfg.ClosedLoop == 0 && !w.given("producers") {
		return w.wrong("producers", "producers: want a value above 0")
	}
	return nil
}

// checkIdle refuses keys that would do nothing, unless a flag took away what they belong to.
func (w *workload) checkIdle(cfg *Config) error {
	for key, of := range map[string]Arrivals{"burst": Burst, "steps": Step} {
		if w.has(key) && !w.doc.Empty(key) && !w.overridden("arrivals") && cfg.Profile.Arrivals != of {
			return w.wrong(key, "%s does nothing without arrivals: %s", key, of)
		}
	}
	if a := cfg.Profile.Arrivals; w.has("arrivals") && !w.overridden("arrivals") && cfg.Rate == 0 && a != "" && a != Uniform {
		return w.wrong("arrivals", "arrivals: %s does nothing without rate", a)
	}
	if w.has("producers") && cfg.ClosedLoop > 0 && w.file.Producers > 0 && !w.given("closed-loop") {
		w.notes = append(w.notes, "producers does nothing beside closed-loop, whose clients send")
	}
	return nil
}
