package metadata

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
)

// Package encoding/json holds a whole value in a buffer that doubles as it grows, which takes several times the size of
// a large snapshot. The functions in this file pass one element of a list at a time to that package. They descend into
// pointers to structs whose fields all have JSON names, and into lists.

func isList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8
}

// appendJSON appends the bytes that json.Marshal would return.
func appendJSON(b []byte, v reflect.Value) (_ []byte, err error) {
	switch {
	case v.Kind() == reflect.Pointer && !v.IsNil():
		b = append(b, '{')
		separator := ""
		for field, value := range v.Elem().Fields() {
			name, omitEmpty := strings.CutSuffix(field.Tag.Get("json"), ",omitempty")
			if omitEmpty && isEmptyField(value) {
				continue
			}
			if b, err = appendJSON(fmt.Appendf(b, "%s%q:", separator, name), value); err != nil {
				return nil, err
			}
			separator = ","
		}
		return append(b, '}'), nil
	case isList(v) && v.Len() > 0:
		for i, separator := 0, byte('['); i < v.Len(); i, separator = i+1, ',' {
			element, err := json.Marshal(v.Index(i).Addr().Interface())
			if err != nil {
				return nil, err
			}
			b = append(append(b, separator), element...)
		}
		return append(b, ']'), nil
	}
	whole, err := json.Marshal(v.Interface())
	return append(b, whole...), err
}

// isEmptyField reports whether the option omitempty leaves out a field with this value.
func isEmptyField(v reflect.Value) bool {
	return v.IsZero() || v.Kind() == reflect.Slice && v.Len() == 0
}

// readJSON decodes the next value into v, which must be addressable. It rejects unknown fields.
func readJSON(dec *json.Decoder, v reflect.Value) error {
	if v.Kind() != reflect.Pointer && !isList(v) {
		return dec.Decode(v.Addr().Interface())
	}
	start, err := dec.Token()
	switch {
	case err != nil || start == nil:
		return err
	case isList(v) && start == json.Delim('['):
		for err == nil && dec.More() {
			v.Set(reflect.Append(v, reflect.Zero(v.Type().Elem())))
			err = dec.Decode(v.Index(v.Len() - 1).Addr().Interface())
		}
	case !isList(v) && start == json.Delim('{'):
		v.Set(reflect.New(v.Type().Elem()))
		for err == nil && dec.More() {
			err = readField(dec, v.Elem())
		}
	default:
		return fmt.Errorf("a value of type %v cannot start with %v", v.Type(), start)
	}
	if err == nil {
		_, err = dec.Token()
	}
	return err
}

func readField(dec *json.Decoder, object reflect.Value) error {
	name, err := dec.Token()
	i := slices.IndexFunc(reflect.VisibleFields(object.Type()), func(f reflect.StructField) bool {
		return name == strings.TrimSuffix(f.Tag.Get("json"), ",omitempty")
	})
	if i < 0 {
		return cmp.Or(err, fmt.Errorf("unknown field %q", name))
	}
	return readJSON(dec, object.Field(i))
}
