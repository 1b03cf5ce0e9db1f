// Package compat checks that dyno still offers everything that commits c5677a4 and f48b346
// offered. Each kind of promise is a list in testdata, with one item on each line. record.sh
// adds the items of a commit by running these tests at that commit. dyno may offer more at any
// time; a missing item breaks somebody's program, script or configuration.
//
// Package api checks the exported names, package data the stored data, package upgrade a
// rolling upgrade, and cmd/dyno/promises_test.go the command line.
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

// changes are the lines of c5677a4 that could not stay, with their replacement and the reason.
var changes = map[string]struct{ instead, reason string }{
	"dyno gate --baseline string=bench/replay/baseline.json": {
		"dyno gate --baseline string=bench/counters/baseline.json", "the file lies there in the checkout that is judged",
	},
	"dyno gate --waivers string=bench/replay/waivers.yaml": {
		"dyno gate --waivers string=bench/counters/waivers.yaml", "the file lies there in the checkout that is judged",
	},
}

// Keeps fails the test for each line of testdata/name that is not among what is offered.
// With DYNO_RECORD_PROMISES it adds what is offered to the list instead.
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
		t.Fatalf("%s promises nothing", file)
	}
	for _, line := range promised {
		if c, ok := changes[line]; ok {
			line = c.instead
		}
		if _, ok := slices.BinarySearch(offered, line); !ok {
			t.Errorf("%s: users rely on this, and it is not there: %s", file, line)
		}
	}
}

// Fields lists the paths of a JSON value, each with its kind, below a name.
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

// FieldsOf lists the paths of all that encoding/json can write of a type.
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
