package textfile

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Key describes a key that a YAML file may contain.
type Key struct {
	Name string // dotted path: wal.segment_bytes is segment_bytes nested under wal
	Doc  string
}

// Keys lists the keys that Decode accepts for a struct. A field's yaml tag is the key's name, and its doc tag is the
// description. Keys that only contain nested keys are omitted.
func Keys(v any) []Key {
	all := keysOf(reflect.TypeOf(v), "")
	return slices.DeleteFunc(slices.Clone(all), func(k Key) bool {
		return slices.ContainsFunc(all, func(below Key) bool { return strings.HasPrefix(below.Name, k.Name+".") })
	})
}

func keysOf(t reflect.Type, above string) []Key {
	var out []Key
	for f := range t.Fields() {
		if isInline(f) {
			out = append(out, keysOf(f.Type, above)...)
			continue
		}
		key := Key{above + keyName(f), f.Tag.Get("doc")}
		out = append(out, key)
		below := f.Type
		if below.Kind() == reflect.Slice {
			below = below.Elem()
		}
		if below.Kind() == reflect.Struct {
			out = append(out, keysOf(below, key.Name+".")...)
		}
	}
	return out
}

func keyName(f reflect.StructField) string {
	name, _, _ := strings.Cut(f.Tag.Get("yaml"), ",")
	return name
}

// fieldOf returns the field of a struct that has the given key, or the zero Value.
func fieldOf(v reflect.Value, key string) reflect.Value {
	for f, value := range v.Fields() {
		if isInline(f) {
			if inner := fieldOf(value, key); inner.IsValid() {
				return inner
			}
		} else if keyName(f) == key {
			return value
		}
	}
	return reflect.Value{}
}

// isInline reports whether the keys of a nested struct stand beside the keys of its parent.
func isInline(f reflect.StructField) bool { return f.Tag.Get("yaml") == ",inline" }

// describeType describes the values of a field type for an error message.
func describeType(t reflect.Type) string {
	switch {
	case t == durationType:
		return "a duration such as 500ms or 30s"
	case t.Kind() == reflect.Bool:
		return "true or false"
	case t.Kind() == reflect.Float64:
		return "a number such as 0.5 or 20000"
	case t.Kind() == reflect.Uint64:
		return "a whole number, 0 or more"
	case t.Kind() == reflect.Int32:
		return "a whole number, at most 2147483647"
	case t.Kind() == reflect.Int || t.Kind() == reflect.Int64:
		return "a whole number, without a unit"
	}
	return "one value"
}

// childKeys returns the keys directly under path, which is empty or ends in a dot.
func childKeys(keys []Key, path string) []string {
	var out []string
	for _, k := range keys {
		if name, below := strings.CutPrefix(k.Name, path); below && !strings.Contains(name, ".") {
			out = append(out, name)
		}
	}
	return out
}

// suggestKey returns a hint for an unknown key. It prefers to suggest a similar key at the same nesting level. Next it
// looks for a key of the same name at another level. If it finds neither, it lists all keys at this level.
func suggestKey(keys []Key, path, wrong string) string {
	here := childKeys(keys, path)
	if best := Nearest(wrong, here); best != "" {
		return fmt.Sprintf("did you mean %s?", best)
	}
	for _, k := range keys {
		at := strings.LastIndexByte(k.Name, '.')
		if at >= 0 && (normalize(k.Name[at:]) == normalize(wrong) || normalize(k.Name) == normalize(wrong)) {
			return fmt.Sprintf("%s belongs under %s:", k.Name[at+1:], k.Name[:at])
		}
	}
	return "the valid keys are " + strings.Join(here, ", ")
}

// Nearest returns the known word that is most similar to a misspelled word. It returns "" if no element is
// similar.
func Nearest(wrong string, known []string) string {
	best, most := "", 1+len(wrong)/4 // the maximum edit distance
	for _, name := range known {
		if n := distance(normalize(wrong), normalize(name)); n <= most {
			best, most = name, n-1
		}
	}
	return best
}

// normalize removes case and separators from a key, so that closedLoop, closed_loop and Closed-Loop are equal.
func normalize(key string) string {
	return strings.Map(func(r rune) rune {
		if strings.ContainsRune("-_. ", r) {
			return -1
		}
		return r
	}, strings.ToLower(key))
}

// distance returns the Levenshtein distance: the number of bytes to insert, delete or replace.
func distance(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		before := row[0]
		row[0] = i + 1
		for j := range len(b) {
			change := before
			if a[i] != b[j] {
				change++
			}
			before = row[j+1]
			row[j+1] = min(change, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
