// Package setting describes the settings of a load. loadgen.Settings declares each setting once, and the flags, the
// keys of a workload file, the help and the manual's table all derive from that declaration.
package setting

import (
	"fmt"
	"slices"
	"strings"

	"dyno/internal/textfile"
)

// Source is a set of places in which a user can give a setting.
type Source uint8

// These are the sources.
const (
	Flag Source = 1 << iota
	Key         // of a workload file
	Both = Flag | Key
)

// Need is what a load must have for a setting to take effect. Each value includes the values before it.
type Need uint8

// These are the needs.
const (
	Nothing   Need = iota
	Window         // a timed window, which a plain read lacks
	LiveLoad       // a load that does not only read old records
	Producers      // producers
)

// Setting declares one setting. Its Value is bound to a configuration.
type Setting struct {
	Name    string
	Aliases []string // other names of the flag, among them the names of Kafka's settings
	Group   string   // the section of the help
	Help    string
	Details string // further lines for the help of the flag
	Default string // the text that applies if the flag is not given; empty for the zero value
	Value   Value

	Only   Source // 0 means Both
	NoZero Source // where zero or an empty text is an error, because it would select the default in silence
	// Late applies the flag after the workload file, and the key after the other keys.
	Late bool
	// InLoginFile means that the setting also applies if it stands in a client.properties file.
	InLoginFile bool

	Needs    Need
	NewTopic bool     // the setting applies only to a topic that the load creates
	Excludes []string // flags that must not be given with the flag
	// ReplacedBy lists the flags that override the key, besides the flag of the same name.
	ReplacedBy []string
	// PartOf lists the flags that override the key if they are zero, such as --groups 0.
	PartOf []string
}

// In reports whether a user can give the setting in a source.
func (s *Setting) In(source Source) bool { return s.Only == 0 || s.Only&source != 0 }

// Doc returns the help with the default.
func (s *Setting) Doc() string {
	if s.Default == "" {
		return s.Help
	}
	return s.Help + " (default " + s.Default + ")"
}

// Set parses a text from a source into the configuration.
func (s *Setting) Set(source Source, text string) error {
	name, noZero := s.Name, s.NoZero&source != 0
	if source == Flag {
		name = "--" + name
	}
	if noZero && text == "" && s.Value.Type == "string" {
		return fmt.Errorf("%s is empty: give a value", name)
	}
	if err := s.Value.Parse(name, text); err != nil {
		return err
	}
	if !noZero || s.Value.IsZero == nil || !s.Value.IsZero() {
		return nil
	}
	if source == Flag {
		return fmt.Errorf("%s %s: want more than 0", name, text)
	}
	return fmt.Errorf("%s: want a value above 0", name)
}

// Table is a list of settings, in the order in which they are shown and applied.
type Table []*Setting

// Group returns settings that the help shows under one title.
func Group(title string, settings Table) Table {
	for _, s := range settings {
		s.Group = title
	}
	return settings
}

// Find returns the setting with a name, or nil.
func (t Table) Find(name string) *Setting {
	if i := slices.IndexFunc(t, func(s *Setting) bool { return s.Name == name }); i >= 0 {
		return t[i]
	}
	return nil
}

// FindProperty returns the key that has the name of one of Kafka's client settings, or nil. Such a name has dots where
// the key or an alias may have hyphens.
func (t Table) FindProperty(name string) *Setting {
	for _, s := range t {
		named := s.Name == strings.ReplaceAll(name, ".", "-") || slices.Contains(s.Aliases, name)
		if named && s.In(Key) && !s.Value.IsPath {
			return s
		}
	}
	return nil
}

// Select returns the named settings, for a command that takes only some of them and has its own sections.
func (t Table) Select(names ...string) (selected Table) {
	for _, name := range names {
		selected = append(selected, t.Find(name))
	}
	return Group("", selected)
}

// Adapt gives a setting the help and the default of another command. That command also decides what a zero means.
func (t Table) Adapt(name, help, byDefault string) {
	s := t.Find(name)
	s.Help = help
	s.Default = byDefault
	s.NoZero = 0
}

// Keys lists the keys of a workload file.
func (t Table) Keys() (keys []textfile.Key) {
	for _, s := range t {
		if s.In(Key) {
			keys = append(keys, textfile.Key{Name: s.Name, Doc: s.Doc()})
		}
	}
	return keys
}

// Read returns the texts of the keys that have a value in a workload file.
func (t Table) Read(doc *textfile.Document) (map[string][]string, error) {
	var fields []textfile.Field
	for _, s := range t {
		if s.In(Key) {
			fields = append(fields, textfile.Field{Name: s.Name, Shape: s.Value.Shape})
		}
	}
	return doc.Texts(fields)
}

// Overridden reports whether a flag overrides a key. The callback reports whether a flag was given.
func (t Table) Overridden(key string, given func(flag string) bool) bool {
	s := t.Find(key)
	turnedOff := func(flag string) bool { return given(flag) && t.Find(flag).Value.IsZero() }
	if s.Value.Shape == textfile.Pairs { // A flag overrides only the pair that it names.
		return false
	}
	return given(key) || slices.ContainsFunc(s.ReplacedBy, given) || slices.ContainsFunc(s.PartOf, turnedOff)
}

// Flags holds the texts of the flags that were given, by name and in the order of the command line.
type Flags map[string][]string

// Has reports whether a flag was given.
func (f Flags) Has(name string) bool { return len(f[name]) > 0 }

// ApplyFlags applies the flags that are not late, and the defaults of the others.
func (t Table) ApplyFlags(flags Flags) error {
	for _, s := range t {
		for _, other := range s.Excludes {
			if flags.Has(s.Name) && flags.Has(other) {
				return fmt.Errorf("--%s and --%s exclude each other: omit one of them", s.Name, other)
			}
		}
	}
	return t.applyFlags(flags, false)
}

// ApplyLateFlags applies the flags that depend on the workload file.
func (t Table) ApplyLateFlags(flags Flags) error { return t.applyFlags(flags, true) }

func (t Table) applyFlags(flags Flags, late bool) error {
	for _, s := range t {
		if !s.In(Flag) || s.Late != late {
			continue
		}
		for _, text := range s.effective(flags[s.Name]) {
			if err := s.Set(Flag, text); err != nil {
				return err
			}
		}
	}
	return nil
}

// effective returns the texts to parse for the occurrences of a flag.
func (s *Setting) effective(texts []string) []string {
	switch {
	case len(texts) == 0 && s.Default != "":
		return []string{s.Default}
	case len(texts) == 0 || s.Value.Repeats == Each:
		return texts
	case s.Value.Repeats == Joined:
		return []string{strings.Join(slices.Compact(slices.Clone(texts)), ",")}
	}
	return texts[len(texts)-1:]
}

// Repeated returns a note for each flag that was given with several values, of which only the last one applies.
func (t Table) Repeated(flags Flags) (notes []string) {
	for _, s := range t {
		texts := slices.Compact(slices.Clone(flags[s.Name]))
		if len(texts) > 1 && s.Value.Repeats == Last {
			notes = append(notes, fmt.Sprintf("--%s was given more than once, and only its last value %q applies",
				s.Name, texts[len(texts)-1]))
		}
	}
	return notes
}
