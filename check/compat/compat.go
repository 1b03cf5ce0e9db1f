// Package compat checks that dyno is still backward compatible with commits c5677a4, f48b346, b6b370f, c7d9b05 and
// 12a275a.
//
// Each kind of interface has a list in testdata, with one item per line. record.sh adds the items of a commit by
// running these tests at that commit. New items are always allowed, but a missing item would break a user's program,
// script or configuration.
//
// Package api checks the exported names, package data checks the stored data, package upgrade checks a rolling upgrade,
// and cmd/dyno/promises_test.go checks the command line.
package compat

import (
	"encoding"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
)

// changes maps each item of c5677a4 that had to change to its replacement and the reason.
var changes = map[string]struct{ instead, reason string }{
	"dyno gate --baseline string=bench/replay/baseline.json": {
		"dyno gate --baseline string=bench/counters/baseline.json", "the file has moved in the checkout under test",
	},
	"dyno gate --waivers string=bench/replay/waivers.yaml": {
		"dyno gate --waivers string=bench/counters/waivers.yaml", "the file has moved in the checkout under test",
	},
}

// Keeps fails the test for each line of testdata/name that is missing from offered. If DYNO_RECORD_PROMISES is set, it
// first adds the offered items to the file.
func Keeps(t testing.TB, name string, offered []string) {
	t.Helper()
	file := filepath.Join("testdata", name)
	offered = slices.Compact(slices.Sorted(slices.Values(offered)))
	text, err := os.ReadFile(file)
	promised := strings.FieldsFunc(string(text), func(r rune) bool { return r == '\n' })
	if os.Getenv("DYNO_RECORD_PROMISES") != "" && (err == nil || errors.Is(err, os.ErrNotExist)) {
		promised = slices.Compact(slices.Sorted(slices.Values(append(promised, offered...))))
		err = os.WriteFile(file, []byte(strings.Join(promised, "\n")+"\n"), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if len(promised) < 2 {
		t.Fatalf("%s has fewer than two items", file)
	}
	for _, line := range promised {
		if c, ok := changes[line]; ok {
			line = c.instead
		}
		if _, ok := slices.BinarySearch(offered, line); !ok {
			t.Errorf("%s: an item that users rely on is missing: %s", file, line)
		}
	}
}

// Fields returns the path and JSON type of each leaf of a decoded JSON value. Each path starts with name.
func Fields(name string, value any) (list []string) {
	switch v := value.(type) {
	case map[string]any:
		for key, field := range v {
			list = append(list, Fields(name+"."+key, field)...)
		}
	case []any:
		for _, item := range v {
			list = append(list, Fields(name+"[]", item)...)
		}
	case string:
		return []string{name + " string"}
	case bool:
		return []string{name + " bool"}
	case float64:
		return []string{name + " number"}
	}
	return list
}

// FieldsOf is like Fields, but lists every leaf that encoding/json can produce for type t.
func FieldsOf(name string, t reflect.Type) []string { return fieldsOf(name, t, nil) }

var (
	ownJSON = reflect.TypeFor[json.Marshaler]()
	ownText = reflect.TypeFor[encoding.TextMarshaler]()
)

func fieldsOf(name string, t reflect.Type, within []reflect.Type) (list []string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	kind := t.Kind()
	switch {
	case slices.Contains(within, t):
		return nil
	case t.Implements(ownText) || reflect.PointerTo(t).Implements(ownText):
		return []string{name + " string"}
	case t.Implements(ownJSON) || reflect.PointerTo(t).Implements(ownJSON), kind == reflect.Interface:
		return []string{name + " any"}
	case kind == reflect.String:
		return []string{name + " string"}
	case kind == reflect.Bool:
		return []string{name + " bool"}
	case kind <= reflect.Float64:
		return []string{name + " number"}
	case kind == reflect.Map:
		return fieldsOf(name+".*", t.Elem(), append(within, t))
	case kind == reflect.Slice || kind == reflect.Array:
		return fieldsOf(name+"[]", t.Elem(), append(within, t))
	}
	for i := range t.NumField() {
		f := t.Field(i)
		key, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case key == "-" || !f.IsExported() && !f.Anonymous:
		case f.Anonymous && key == "":
			list = append(list, fieldsOf(name, f.Type, append(within, t))...)
		case key == "":
			list = append(list, fieldsOf(name+"."+f.Name, f.Type, append(within, t))...)
		default:
			list = append(list, fieldsOf(name+"."+key, f.Type, append(within, t))...)
		}
	}
	return list
}
