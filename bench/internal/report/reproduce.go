package report

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// reproduceCommands returns the shell commands that reproduce a run, as far as its recorded configuration allows.
func reproduceCommands(run *record.Run) []string {
	if command, ok := run.Config[conclusion.ConfigCommand].(string); ok {
		return []string{command + flags(run.Config, "seed")}
	}
	if run.Config["lane"] == "broker" { // the commits are not those of dyno, so the command needs no build
		return []string{strings.TrimPrefix(strings.Join(repeatComparison(run), ""), "bin/")}
	}
	var lines []string
	if run.Commit.Hash != record.Unknown {
		lines = append(lines, "git checkout "+run.Commit.Hash)
	}
	lines = append(lines, "make build")
	_, name, _ := strings.Cut(run.ID, "-")
	switch {
	case run.Kind == record.KindSuite:
		line := "bin/dyno bench " + name + flags(run.Config, "nodes", "partitions", "size=record_bytes", "repetitions",
			"window=window_s", "warmup=warmup_s", conclusion.ConfigDisk) + producers(run) + storageFlags(run)
		if len(run.Seeds) > 0 {
			line += fmt.Sprintf(" --seed %d", run.Seeds[0])
		}
		return append(lines, line)
	case run.Kind == record.KindComparison:
		return append(lines, repeatComparison(run)...)
	case name == conclusion.SearchName:
		return append(lines, repeatSearch(run))
	}
	name, quick := strings.CutSuffix(name, "-quick")
	line := "bin/dyno experiment " + strings.TrimSuffix(name, "-part") +
		flags(run.Config, "only", "repetitions="+conclusion.ConfigAsked, "duration=duration_s", conclusion.ConfigDisk,
			"seed")
	if quick {
		line += " --quick"
	}
	if base, ok := run.Config[conclusion.ConfigBaseDyno].(string); ok {
		line += " --base-dyno base/bin/dyno"
		lines = append(lines, "git worktree add --detach base "+base, "make -C base build")
	}
	for key := range run.Config {
		if strings.HasPrefix(key, conclusion.VersionOf) {
			lines = append(lines, "make build-peers")
			break
		}
	}
	return append(lines, line)
}

// flags formats configuration values as command-line flags. Each name is FLAG, or FLAG=KEY if the config key differs
// from the flag. Keys that end in _s are durations in seconds. Missing and empty values are omitted.
func flags(config map[string]any, names ...string) (text string) {
	for _, name := range names {
		flag, key, named := strings.Cut(name, "=")
		if !named {
			key = flag
		}
		v, ok := config[key]
		if !ok || v == "" {
			continue
		}
		word := fmt.Sprint(v)
		if n, isFloat := v.(float64); isFloat { // JSON decodes every number as a float64.
			word = strconv.FormatFloat(n, 'f', -1, 64)
		}
		if strings.HasSuffix(key, "_s") {
			word += "s"
		}
		text += " --" + flag + " " + word
	}
	return text
}

// storageFlags returns the flags that select a benchmark suite's storage settings and its medium-load measurement.
func storageFlags(run *record.Run) string {
	if budget, steady := run.Config[conclusion.ConfigWALBudget].(float64); steady {
		return flags(run.Config, "half-window=half_window_s") + fmt.Sprintf(" --wal-budget %.0f", budget/conclusion.Mib)
	}
	if slices.Contains(run.Notes, conclusion.BurstNote) { // Older commits measure a burst by default.
		return " --burst"
	}
	return ""
}

// producers returns the --producers flag, or "" if the run used the default. The default is SuiteProducers for a suite.
// For other runs it is 0, which lets the load generator choose. The default is omitted because older commits do not
// have the flag.
func producers(run *record.Run) string {
	switch n := fmt.Sprint(run.Config["producers"]); {
	case n == "0", run.Kind == record.KindSuite && n == fmt.Sprint(conclusion.SuiteProducers):
		return ""
	}
	return flags(run.Config, "producers")
}

// comparisonConfig contains the parts of a comparison's configuration that do not map directly to flags.
type comparisonConfig struct {
	Base, Head, Lane, Mutant, Settings string
	Experiment                         string
	Rule                               struct {
		Metrics    []struct{ Name string }
		Looks      []int
		ByNoise    bool `json:"by_noise"`
		Nulls      int
		Sequential *struct{}
	}
	Limits map[string]any
	Long   bool
}

// repeatComparison returns the command that reproduces a comparison. If the brokers had custom settings, a command that
// writes the settings file comes first.
func repeatComparison(run *record.Run) (lines []string) {
	var c comparisonConfig
	raw, err := json.Marshal(run.Config)
	if err == nil {
		err = json.Unmarshal(raw, &c)
	}
	if err != nil {
		return nil // The configuration has an unknown format; do not print a wrong command.
	}
	line := "bin/dyno compare"
	adaptive := c.Rule.ByNoise || c.Rule.Sequential != nil
	fixedLooks := !adaptive && (len(c.Rule.Looks) > 1 || c.Rule.Nulls > 0)
	if fixedLooks && c.Experiment == "" {
		line = "bin/dyno gate --lane t" // Every version of dyno accepts this form.
	}
	line += flags(run.Config, "base", "head", "experiment", "only", "duration=duration_s")
	if c.Lane == "micro" {
		line += " --micro"
	}
	if len(c.Rule.Looks) == 1 && !c.Rule.ByNoise {
		line += fmt.Sprintf(" --blocks %d", c.Rule.Looks[0])
	}
	if c.Long && c.Experiment == "" {
		line += " --long"
	}
	if len(c.Rule.Metrics) == 1 {
		line += " --metric " + c.Rule.Metrics[0].Name
	}
	warmup := "warmup=warmup_s"
	if run.Config["start_warmup_s"] != nil {
		warmup = "warmup=start_warmup_s"
	}
	line += flags(run.Config, "workload=workload_flag", "rate=rate_flag", "mutant", "window=window_s", warmup,
		conclusion.ConfigDisk)
	if c.Settings != "" {
		lines = append(lines, "cat > settings.yaml <<'END'\n"+strings.TrimRight(c.Settings, "\n")+"\nEND")
		line += " --config settings.yaml"
	}
	maps.DeleteFunc(c.Limits, func(_ string, v any) bool { return v == 1.0 }) // a limit of 1 means no limit
	line += flags(c.Limits, "steal-max=steal", "foreign-max=foreign", "memory-max=psi_memory")
	line += flags(run.Config, "seed")
	if c.Base == c.Head && c.Mutant == "" {
		line += " --anyway"
	}
	return append(lines, line)
}

// repeatSearch returns the command that reproduces a rate search. The brokers and the topic of an external cluster are
// placeholders for the user to fill in.
func repeatSearch(run *record.Run) string {
	line := "bin/dyno maxrate"
	if slo, ok := run.Config["slo"].(string); ok {
		for bound := range strings.SplitSeq(slo, ",") {
			line += " --slo " + strings.Replace(bound, "<=", "=", 1)
		}
	}
	if run.Config["brokers"] != nil {
		line += " --brokers HOST:PORT,... --topic TOPIC"
	}
	if run.Config["create"] == true {
		line += " --create"
	}
	size := "size=record_bytes"
	if run.Config["workload"] != nil { // --size would replace the workload's values
		line, size = line+" --workload FILE", ""
	}
	return line + producers(run) + flags(run.Config, "nodes", "partitions", "rf", "acks", size, "bad",
		"width", "start", "lowest", "highest", "trial=trial_s", "confirm=confirm_s", "warmup=warmup_s",
		"trials-max=trials_max", conclusion.ConfigDisk, "seed")
}

func factRows(env *record.Environment) [][2]string {
	f := &env.Facts
	g := &env.Go
	pr := &env.Probes
	return slices.DeleteFunc([][2]string{
		{"fingerprint", env.Fingerprint}, {"kernel", f.Kernel}, {"CPU", f.CPU}, {"cores", fmt.Sprint(f.Cores)},
		{"memory", fmt.Sprintf("%d MiB", f.MemoryMiB)}, {"virtual machine", fmt.Sprint(f.Virtual)},
		{"file system", f.Filesystem + " " + f.MountOptions}, {"write cache", f.WriteCache},
		{"I/O scheduler", f.Scheduler}, {"disk of each broker", f.Disk},
		{"governor", f.Governor}, {"clock source", f.ClockSource},
		{"Go", fmt.Sprintf("%s, GOMAXPROCS %d, GOGC %s, GOMEMLIMIT %s", g.Version, g.GOMAXPROCS, g.GOGC, g.GOMEMLIMIT)},
		{"probe: 4 KiB write and fdatasync", fmt.Sprintf("growing %.0f µs, fallocated %.0f µs, written %.0f µs",
			pr.SyncGrowNs/1e3, pr.SyncFallocateNs/1e3, pr.SyncWrittenNs/1e3)},
		{"probe: loopback round trip", fmt.Sprintf("%.1f µs", pr.LoopbackNs/1e3)},
		{"probe: CRC32C of 1 MiB", fmt.Sprintf("%.1f µs", pr.CPULoopNs/1e3)},
		{"stolen CPU time", fmt.Sprintf("%.2f %%", 100*env.StealShare())},
		{"pressure before", pressureText(env.Before)}, {"pressure after", pressureText(env.After)},
		// Omit facts that the machine does not report.
	}, func(row [2]string) bool { return strings.TrimSpace(row[1]) == "" })
}

func pressureText(p record.Pressures) string {
	return fmt.Sprintf("CPU %.1f %%, I/O %.1f %%, memory %.1f %%, load %.2f", p.CPUSome10, p.IOSome10, p.MemorySome10,
		p.Load1)
}

func configRows(config map[string]any) [][2]string {
	var rows [][2]string
	for _, key := range slices.Sorted(maps.Keys(config)) {
		text, ok := config[key].(string)
		if !ok {
			raw, err := json.Marshal(config[key])
			if err != nil {
				panic(fmt.Sprintf("BUG: re-encode configuration value %q: %v", key, err))
			}
			text = string(raw)
		}
		rows = append(rows, [2]string{key, text})
	}
	return rows
}
