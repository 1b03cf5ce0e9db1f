package setting

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"dyno/internal/textfile"
)

// Value parses the text of a setting into a configuration.
type Value struct {
	Type string // as the help of a flag shows it
	// Parse gets the setting's name as the user has written it, for errors.
	Parse func(name, text string) error
	// IsZero reports whether the configuration has the zero value. It may be nil if no Setting asks for it.
	IsZero  func() bool
	Shape   textfile.Shape // what the key may hold
	Repeats Repeats
	IsPath  bool // a relative path in a file starts at that file's directory
}

// Repeats says what a flag means that is given more than once.
type Repeats uint8

// These are the meanings of a repeated flag.
const (
	Last   Repeats = iota // only the last text applies
	Joined                // the texts form one list
	Each                  // each text is parsed
)

// As returns the value with another Type, for a flag that has always had that type.
func (v Value) As(flagType string) Value {
	v.Type = flagType
	return v
}

// Then returns a Value that also calls a function after each valid text.
func (v Value) Then(after func()) Value {
	parse := v.Parse
	v.Parse = func(name, text string) error {
		err := parse(name, text)
		if err == nil {
			after()
		}
		return err
	}
	return v
}

// Parsed returns a Value for a parser whose errors name the setting.
func Parsed[T any](to *T, parse func(text string) (T, error)) Value {
	return Value{Type: "string", Parse: func(_, text string) (err error) {
		*to, err = parse(text)
		return err
	}}
}

// scalar returns a Value for a parser that only reports success. The last argument describes a valid text.
func scalar[T comparable](to *T, flagType string, parse func(string) (T, bool), want string) Value {
	var zero T
	isZero := func() bool { return *to == zero }
	return Value{Type: flagType, IsZero: isZero, Parse: func(name, text string) error {
		value, ok := parse(text)
		if !ok {
			return fmt.Errorf("%s %q: want %s", name, text, want)
		}
		*to = value
		return nil
	}}
}

// Text takes any text.
func Text(to *string) Value {
	return scalar(to, "string", func(text string) (string, bool) { return text, true }, "")
}

// Word takes any text, in lower case.
func Word(to *string) Value {
	return scalar(to, "string", func(text string) (string, bool) { return strings.ToLower(text), true }, "")
}

// Names takes a list of names, and keeps the commas between them.
func Names(to *string) Value {
	v := Text(to)
	v.Repeats = Joined
	return v
}

// List takes a list that commas separate.
func List(to *[]string) Value {
	return Value{Type: "stringSlice", Repeats: Joined, Parse: func(_, text string) error {
		*to = strings.FieldsFunc(text, func(r rune) bool { return r == ',' })
		return nil
	}}
}

// Bool takes true or false, in the spellings of YAML and of Go's flags.
func Bool(to *bool) Value {
	return scalar(to, "bool", func(text string) (bool, bool) {
		if value, err := strconv.ParseBool(text); err == nil {
			return value, true
		}
		return textfile.Scalar[bool](text)
	}, "true or false")
}

const wantCount = "a whole number such as 500 or 10k"

// Int takes a count.
func Int(to *int) Value {
	return scalar(to, "int", func(text string) (int, bool) {
		n, ok := ParseCount(text)
		return int(n), ok
	}, wantCount)
}

// Int64 takes a count.
func Int64(to *int64) Value { return scalar(to, "int64", ParseCount, wantCount) }

// Uint64 takes a number without a sign.
func Uint64(to *uint64) Value {
	return scalar(to, "uint64", textfile.Scalar[uint64], "a whole number, 0 or more")
}

// Float takes a finite number.
func Float(to *float64) Value {
	return scalar(to, "float64", textfile.Scalar[float64], "a number such as 0.5")
}

// Duration takes a time with a unit.
func Duration(to *time.Duration) Value {
	return scalar(to, "duration", ParseDuration, "a duration such as 500ms, 30s or 1d")
}

// Milliseconds is Duration, but reads a bare number as milliseconds, as Kafka's settings do.
func Milliseconds(to *time.Duration) Value {
	return scalar(to, "duration", func(text string) (time.Duration, bool) {
		if n, ok := textfile.Scalar[int32](text); ok {
			return time.Duration(n) * time.Millisecond, n >= 0
		}
		return ParseDuration(text)
	}, "milliseconds, or a duration such as 500ms or 30s")
}

// Bytes takes a size with an optional unit.
func Bytes[T int | int64](to *T) Value {
	return scalar(to, "string", func(text string) (T, bool) {
		n, ok := ParseBytes(text)
		return T(n), ok
	}, WantBytes)
}

// WantBytes describes what ParseBytes accepts.
const WantBytes = "bytes with an optional unit, such as 16384, 500MB or 1.5GiB"

// ParseBytes parses a number of bytes.
func ParseBytes(text string) (int64, bool) {
	n, err := humanize.ParseBytes(strings.ReplaceAll(text, "_", ""))
	ambiguous := strings.Contains(text, ",") // as in 1,500
	return int64(n), err == nil && n <= math.MaxInt64 && !ambiguous
}

// ParseCount parses a whole number, which may end with k for thousands or M for millions.
func ParseCount(text string) (int64, bool) {
	if n, ok := textfile.Scalar[int64](text); ok {
		return n, true
	}
	text = strings.ToLower(strings.TrimSpace(text))
	for suffix, exponent := range map[string]string{"k": "e3", "m": "e6"} {
		if number, found := strings.CutSuffix(text, suffix); found {
			return textfile.Scalar[int64](strings.TrimSpace(number) + exponent)
		}
	}
	return 0, false
}

// daysMax keeps a duration far from the limit of its type.
const daysMax = 36_500

// ParseDuration parses a duration as Go does, and also accepts a number of days such as 1d or 1.5d.
func ParseDuration(text string) (time.Duration, bool) {
	number, inDays := strings.CutSuffix(strings.TrimSpace(text), "d")
	if !inDays {
		return textfile.Scalar[time.Duration](text)
	}
	days, ok := textfile.Scalar[float64](number)
	return time.Duration(days * float64(24*time.Hour)), ok && math.Abs(days) <= daysMax
}
