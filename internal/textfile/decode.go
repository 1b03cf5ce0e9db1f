package textfile

import (
	"encoding"
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml/ast"
)

// Decode sets the fields of the struct that dst points to, according to their yaml tags. A field is left unchanged if
// its key is absent or has no value. Decode returns ErrContent for an invalid value or an unknown key.
func (d *Document) Decode(dst any) error {
	v := reflect.ValueOf(dst).Elem()
	return d.fields(d.entries, v, keysOf(v.Type(), ""), "")
}

// fields decodes entries into the struct dst. The keys are those of the top-level struct, and path is the
// dotted key prefix that leads from the top level to dst.
func (d *Document) fields(entries []entry, dst reflect.Value, keys []Key, path string) error {
	for _, e := range entries {
		field := fieldOf(dst, e.name)
		if !field.IsValid() {
			return d.fail(e.key, "unknown key %q: %s", e.name, suggestKey(keys, path, e.name))
		}
		if err := d.set(field, e, keys, path+e.name); err != nil {
			return err
		}
	}
	return nil
}

var durationType = reflect.TypeFor[time.Duration]()

// set decodes the value of the entry e into the field dst.
func (d *Document) set(dst reflect.Value, e entry, keys []Key, path string) error {
	if e.value.Type() == ast.NullType {
		return nil
	}
	if dst.Kind() == reflect.Pointer {
		dst.Set(reflect.New(dst.Type().Elem()))
		dst = dst.Elem()
	}
	switch _, reads := dst.Addr().Interface().(encoding.TextUnmarshaler); {
	case reads || dst.Type() == durationType:
	case dst.Type() == reflect.TypeFor[Inline]():
		text, err := d.inline(e, 0)
		dst.SetString(text)
		return err
	case dst.Kind() == reflect.Struct:
		entries, err := d.section(e, keys, path)
		if err != nil {
			return err
		}
		return d.fields(entries, dst, keys, path+".")
	case dst.Kind() == reflect.Map:
		pairs, err := d.stringMap(e)
		dst.Set(reflect.ValueOf(pairs))
		return err
	case dst.Kind() == reflect.Slice:
		list, ok := e.value.(*ast.SequenceNode)
		if !ok {
			return d.fail(e.value, "%s: want a list, with - before each item", e.name)
		}
		dst.Set(reflect.MakeSlice(dst.Type(), len(list.Values), len(list.Values)))
		for i, v := range list.Values {
			if err := d.set(dst.Index(i), entry{e.name, v, d.resolve(v)}, keys, path); err != nil {
				return err
			}
		}
		return nil
	}
	text, err := d.oneValue(e, describeType(dst.Type()))
	if err != nil {
		return err
	}
	if err := scalar(dst, text); err != nil {
		return d.fail(e.value, "%s: %w", e.name, err)
	}
	return nil
}

// section returns the nested entries of the entry at a path.
func (d *Document) section(e entry, keys []Key, path string) ([]entry, error) {
	if _, ok := e.value.(ast.MapNode); !ok {
		return nil, d.fail(e.value, "%s: want nested keys: %s", e.name, strings.Join(childKeys(keys, path+"."), ", "))
	}
	return d.entriesOf(e.value, 0)
}

// oneValue returns the text of an entry. The last argument describes a valid value.
func (d *Document) oneValue(e entry, want string) (string, error) {
	if _, alias := e.value.(*ast.AliasNode); alias {
		return "", d.fail(e.value, "%s: put quotes around text that begins with *", e.name)
	}
	text, ok := textOf(e.value)
	if !ok {
		return "", d.fail(e.value, "%s: want %s, not a list or nested keys", e.name, want)
	}
	return text, nil
}

// Inline is a value in the form in which a flag would take it. The file may also give a list, nested keys, or a list
// of lists. They are decoded as "a,b", as "a=1,b=2" and as "a,b;c,d".
type Inline string

func (d *Document) inline(e entry, depth int) (string, error) {
	if text, ok := textOf(e.value); ok && e.value.Type() != ast.NullType {
		return text, nil
	} else if ok {
		return "", d.fail(e.key, "%s: an item has no value", e.name)
	}
	children, separator := d.children(e.value), ","
	_, keyed := e.value.(ast.MapNode)
	if keyed {
		if _, err := d.entriesOf(e.value, 0); err != nil {
			return "", err
		}
	}
	if len(children) == 0 || depth == 2 {
		return "", d.fail(e.value, "%s: want a value, a list of values, or keys with values", e.name)
	}
	var texts []string
	for _, child := range children {
		text, err := d.inline(entry{e.name, child.key, child.value}, depth+1)
		if err != nil {
			return "", err
		} else if keyed {
			text = child.name + "=" + text
		} else if child.value.Type() == ast.SequenceType {
			separator = ";"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, separator), nil
}

// stringMap decodes a map of strings. It normalises numbers and booleans because the values are Kafka configs,
// and Kafka accepts true and 604800000 but not True and 604_800_000.
func (d *Document) stringMap(e entry) (map[string]string, error) {
	entries, err := d.entriesOf(e.value, 0)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, e := range entries {
		text, ok := textOf(e.value)
		switch e.value.(type) {
		case *ast.NullNode:
			continue
		case *ast.IntegerNode, *ast.FloatNode:
			text = strings.ReplaceAll(text, "_", "")
		case *ast.BoolNode:
			text = strings.ToLower(text)
		}
		if !ok {
			return nil, d.fail(e.value, "%s: want one value, not a list or nested keys", e.name)
		}
		out[e.name] = text
	}
	return out, nil
}

// booleans maps the boolean spellings of YAML 1.1 and 1.2 to their values.
var booleans = map[string]bool{"true": true, "yes": true, "on": true, "false": false, "no": false, "off": false}

// scalar parses a single value according to the type of the destination field.
func scalar(dst reflect.Value, text string) error {
	bad := fmt.Errorf("%q: want %s", text, describeType(dst.Type()))
	if dst.Kind() == reflect.String {
		dst.SetString(text)
		return nil
	}
	text = strings.TrimSpace(text) // a quoted value may have surrounding spaces
	if dst.Type() == durationType {
		v, err := time.ParseDuration(strings.ReplaceAll(text, " ", ""))
		if err != nil {
			return bad
		}
		dst.SetInt(int64(v))
		return nil
	}
	if u, ok := dst.Addr().Interface().(encoding.TextUnmarshaler); ok {
		return u.UnmarshalText([]byte(text))
	}
	switch dst.Kind() {
	case reflect.Bool:
		v, ok := booleans[strings.ToLower(text)]
		if !ok {
			return bad
		}
		dst.SetBool(v)
	case reflect.Int, reflect.Int32, reflect.Int64:
		v, ok := parseInteger(text)
		if !ok || dst.OverflowInt(v) {
			return bad
		}
		dst.SetInt(v)
	case reflect.Uint64:
		v, err := strconv.ParseUint(text, 10, 64)
		if signed, ok := parseInteger(text); err != nil && ok && signed >= 0 {
			v, err = uint64(signed), nil
		}
		if err != nil {
			return bad
		}
		dst.SetUint(v)
	case reflect.Float64:
		v, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
		if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
			return bad
		}
		dst.SetFloat(v)
	default:
		panic(fmt.Sprintf("BUG: textfile: field of type %v", dst.Type()))
	}
	return nil
}

// parseInteger parses an integer. The number is decimal unless it starts with 0x, 0o or 0b. Leading zeros do not make
// it octal.
func parseInteger(text string) (int64, bool) {
	text, base := strings.ReplaceAll(text, "_", ""), 10
	if strings.HasPrefix(strings.TrimLeft(text, "+-"), "0") && strings.ContainsAny(text, "xob") {
		base = 0
	}
	if v, err := strconv.ParseInt(text, base, 64); err == nil {
		return v, true
	}
	v, err := strconv.ParseFloat(text, 64) // accept exponent notation, such as 1e6
	return int64(v), err == nil && v == math.Trunc(v) && math.Abs(v) < 1<<53
}
