package loadgen

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"dyno/internal/setting"
	"dyno/internal/textfile"
)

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
	w := workloadReader{doc: doc, dir: filepath.Dir(path), table: Settings(cfg), given: given, keys: doc.Keys()}
	if w.given == nil {
		w.given = func(string) bool { return false }
	}
	if isOpenMessaging(w.keys) {
		err = w.translate(cfg)
	} else {
		w.texts, err = w.table.Read(doc)
	}
	if err != nil {
		return nil, usage("workload %w", err)
	}
	if err := w.apply(cfg); err != nil {
		return nil, err
	}
	if err := cmp.Or(w.checkPace(cfg), w.checkUnused(cfg), w.checkValues()); err != nil {
		return nil, err
	}
	return w.notes, nil
}

// workloadReader holds the state for reading one workload file.
type workloadReader struct {
	doc   *textfile.Document
	dir   string // the directory of the file
	table setting.Table
	given func(flag string) bool
	keys  []string            // the top-level keys, also those without a value
	texts map[string][]string // of the keys that have a value
	from  map[string]string   // original name of each translated key; nil if the file was not translated
	notes []string
}

func (w *workloadReader) note(format string, args ...any) {
	w.notes = append(w.notes, fmt.Sprintf(format, args...))
}

func (w *workloadReader) has(key string) bool { return slices.Contains(w.keys, key) }

// keyError returns an ErrUsage that points to a key, or to the file if the key is absent.
func (w *workloadReader) keyError(key, format string, args ...any) error {
	if name, ok := w.from[key]; ok {
		key = name
	}
	return usage("workload %w", w.doc.Errorf(key, format, args...))
}

// text returns the value of a key, or "" if it has none.
func (w *workloadReader) text(key string) string { return strings.Join(w.texts[key], ",") }

// overridden reports whether a flag overrides a key.
func (w *workloadReader) overridden(key string) bool { return w.table.Overridden(key, w.given) }

// apply applies the keys that no flag overrides.
func (w *workloadReader) apply(cfg *Config) error {
	ofFlags := cfg.TopicConfigs
	cfg.TopicConfigs = nil
	var keys, late setting.Table
	for _, s := range w.table {
		switch {
		case len(w.texts[s.Name]) == 0 || w.overridden(s.Name) || w.ignores(s, cfg):
		case s.Late:
			late = append(late, s)
		default:
			keys = append(keys, s)
		}
	}
	for _, s := range append(keys, late...) {
		if err := w.set(s); err != nil {
			return err
		}
		if s.Name == "topic-shapes" {
			w.overrideTopicShapes(&cfg.Workload, ofFlags)
		}
	}
	if cfg.TopicConfigs == nil {
		cfg.TopicConfigs = ofFlags
	}
	maps.Copy(cfg.TopicConfigs, ofFlags)
	if cfg.ClosedLoop > 0 && !w.given("producers") { // A closed loop sets the number of producers itself.
		cfg.ConsumeOnly = false
	}
	if curve := cfg.Profile.Curve; slices.Contains(keys, w.table.Find("rate-curve")) && len(curve.Times) == 0 {
		curve.Period, _ = setting.ParseDuration(w.text("duration")) // also if a flag overrides the duration
	}
	return nil
}

// overrideTopicShapes lets each flag apply to all topics. The last argument holds the topic configs of the flags.
func (w *workloadReader) overrideTopicShapes(load *Workload, configs map[string]string) {
	if slices.ContainsFunc([]string{"values-from", "keys-from", "headers-from"}, w.given) {
		load.TopicShapes = nil
		w.note("topic-shapes is ignored, because all topics share the samples")
		return
	}
	keyless := w.given("keys") && load.Keys.Kind == "none"
	load.TopicShapes, _ = load.TopicShapes.Without(func(name string) bool {
		_, configured := configs[name]
		needsKeys := name == "tombstones"
		if configured || keyless && needsKeys {
			return true
		}
		return w.table.Find(name) != nil && w.given(name)
	})
}

// ignores reports whether a key cannot apply to this load, and notes why.
func (w *workloadReader) ignores(s *setting.Setting, cfg *Config) bool {
	flagEndsWindow := w.given("records") || w.given("until-steady") && cfg.UntilSteady
	switch {
	case s.NewTopic && !cfg.Create:
		w.note("%s is ignored without --create", cmp.Or(w.from[s.Name], s.Name))
	case s.Name == "backlog" && flagEndsWindow:
		w.note("the backlog is ignored, because --records or --until-steady ends the window")
	default:
		return s.Name == "backlog-drain" && flagEndsWindow && cfg.Backlog == 0
	}
	return true
}

func (w *workloadReader) set(s *setting.Setting) error {
	for _, text := range w.texts[s.Name] {
		if s.Value.IsPath {
			text = w.path(text)
		}
		if err := s.Set(setting.Key, text); err != nil {
			return w.keyError(s.Name, "%s", strings.TrimPrefix(err.Error(), ErrUsage.Error()+": "))
		}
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
	if w.text("values-from") == "" {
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
	saturates := !w.table.Find("saturate").Value.IsZero()
	switch {
	case w.overridden("rate") || cfg.ConsumeOnly:
	case saturates && paced:
		return w.keyError("saturate", "saturate cannot be combined with rate or closed-loop")
	case paced || saturates:
	case len(w.keys) == 0:
		return w.keyError("", "the file is empty: %s", ways)
	default:
		if w.has("saturate") {
			return w.keyError("saturate", "saturate is not true: %s", ways)
		}
		for _, key := range []string{"rate", "closed-loop"} {
			if w.has(key) {
				return w.keyError(key, "%s is empty or not positive: %s", key, ways)
			}
		}
		return w.keyError("", "the file sets no pace: %s", ways)
	}
	noLength := cfg.Duration == 0 && cfg.Records == 0
	for _, key := range []string{"duration", "records"} {
		if w.has(key) && noLength && !w.overridden(key) {
			return w.keyError(key, "%s: want a value above 0", key)
		}
	}
	onlyConsumes := cfg.ConsumeOnly && cfg.Consumers+cfg.Groups != 0
	lacksClients := cfg.Producers == 0 && cfg.ClosedLoop == 0 && !onlyConsumes
	if w.has("producers") && !w.given("producers") && lacksClients {
		return w.keyError("producers", "producers: want a value above 0, or 0 with groups or consumers")
	}
	return nil
}

// checkUnused rejects keys that have no effect. It tolerates such a key if a flag overrode the setting on which the key
// depends.
func (w *workloadReader) checkUnused(cfg *Config) error {
	for key, of := range map[string]Arrivals{"burst": Burst, "steps": Step} {
		hasValue := w.has(key) && !w.doc.Empty(key)
		if hasValue && !w.overridden("arrivals") && cfg.Profile.Arrivals != of {
			return w.keyError(key, "%s does nothing without arrivals: %s", key, of)
		}
	}
	a := cfg.Profile.Arrivals
	lacksRate := cfg.Rate == 0 && a != "" && a != Uniform
	if w.has("arrivals") && !w.overridden("arrivals") && lacksRate {
		return w.keyError("arrivals", "arrivals: %s does nothing without rate", a)
	}
	if producers, _ := setting.ParseCount(w.text("producers")); producers > 0 && cfg.ClosedLoop > 0 &&
		!w.given("closed-loop") {
		w.note("producers is ignored, because closed-loop sets the number of clients")
	}
	return nil
}
