package textfile

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"
)

// Shape is what a key may hold.
type Shape uint8

// These are the shapes.
const (
	One   Shape = iota // one value
	Flat               // a value, a list or nested keys, which become one text; see Inline
	Pairs              // nested keys, each of which becomes a text KEY=VALUE
)

// Field is a key that Texts accepts. A dot in its name denotes nesting.
type Field struct {
	Name  string
	Shape Shape
}

// Texts returns the texts of each field that has a value, for a caller that parses them itself. It returns ErrContent
// for an unknown key or a wrong shape.
func (d *Document) Texts(fields []Field) (map[string][]string, error) {
	r := textReader{doc: d, shapes: map[string]Shape{}, texts: map[string][]string{}}
	for _, f := range fields {
		section, _, nested := strings.Cut(f.Name, ".")
		if nested && !slices.Contains(r.keys, Key{Name: section}) {
			r.keys = append(r.keys, Key{Name: section})
		}
		r.keys = append(r.keys, Key{Name: f.Name})
		r.shapes[f.Name] = f.Shape
	}
	return r.texts, r.read(d.entries, "")
}

type textReader struct {
	doc    *Document
	keys   []Key // the fields and their sections
	shapes map[string]Shape
	texts  map[string][]string
}

// read reads the entries below a path, which is empty or ends in a dot.
func (r *textReader) read(entries []entry, path string) error {
	for _, e := range entries {
		if !slices.Contains(childKeys(r.keys, path), e.name) {
			return r.doc.fail(e.key, "unknown key %q: %s", e.name, suggestKey(r.keys, path, e.name))
		}
		if e.value.Type() == ast.NullType {
			continue
		}
		if err := r.readValue(e, path+e.name); err != nil {
			return err
		}
	}
	return nil
}

func (r *textReader) readValue(e entry, name string) error {
	shape, isField := r.shapes[name]
	if !isField {
		entries, err := r.doc.section(e, r.keys, name)
		if err != nil {
			return err
		}
		return r.read(entries, name+".")
	}
	var text string
	var err error
	switch shape {
	case One:
		text, err = r.doc.oneValue(e, "one value")
	case Flat:
		text, err = r.doc.inline(e, 0)
	case Pairs:
		pairs, err := r.doc.stringMap(e)
		for _, key := range slices.Sorted(maps.Keys(pairs)) {
			r.texts[name] = append(r.texts[name], key+"="+pairs[key])
		}
		return err
	}
	r.texts[name] = []string{text}
	return err
}

// Scalar parses a text as Decode does for a field of that type, and reports whether the text is valid.
func Scalar[T bool | int32 | int64 | uint64 | float64 | time.Duration](text string) (value T, ok bool) {
	err := scalar(reflect.ValueOf(&value).Elem(), text)
	return value, err == nil
}
