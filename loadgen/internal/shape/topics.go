package shape

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// CopiedBytesMax is the size of the largest value that holds its own verification data if the topics have shapes.
const CopiedBytesMax = 1024

// Topics holds the properties in which single topics differ from the rest of their load, by the topics' numbers.
type Topics struct {
	ByNumber map[int]Topic `json:"by_number"`
}

// Topic holds the properties of one topic. A zero or nil field means that the load's setting applies.
type Topic struct {
	Partitions      int               `json:"partitions,omitempty"`
	Configs         map[string]string `json:"configs,omitempty"`
	Sizes           *Sizes            `json:"sizes,omitempty"`
	Lognormal       string            `json:"lognormal,omitempty"` // instead of Sizes: the text of the setting size
	Keys            string            `json:"keys,omitempty"`      // the text of the setting keys
	Compressibility *float64          `json:"compressibility,omitempty"`
	HeaderBytes     *int              `json:"header_bytes,omitempty"`
	Tombstones      *float64          `json:"tombstones,omitempty"`
	// Run is the number of records that a producer sends to the topic in a row; default 1. The records of a run that
	// have no key go to one partition.
	Run int `json:"run,omitempty"`
}

// Of returns the properties of a topic. t may be nil.
func (t *Topics) Of(number int) Topic {
	if t == nil {
		return Topic{}
	}
	return t.ByNumber[number]
}

// Add parses a topic's number and its properties, such as "0=size=100 keys=uniform:50 cleanup.policy=compact". A name
// with a dot is a topic config.
func (t *Topics) Add(text string) error {
	first, properties, _ := strings.Cut(text, "=")
	number, err := strconv.Atoi(first)
	if _, twice := t.ByNumber[number]; err != nil || number < 0 || twice {
		return fmt.Errorf("topic %q: want a number from 0, and each number only once", first)
	}
	var topic Topic
	var names []string
	for property := range strings.FieldsSeq(properties) {
		name, value, _ := strings.Cut(property, "=")
		if value == "" || slices.Contains(names, name) {
			return fmt.Errorf("topic %d: %q: want NAME=VALUE without spaces, and each name only once", number, property)
		}
		names = append(names, name)
		if err := topic.set(name, value); err != nil {
			return fmt.Errorf("topic %d: %s: %w", number, name, err)
		}
	}
	if t.ByNumber == nil {
		t.ByNumber = map[int]Topic{}
	}
	t.ByNumber[number] = topic
	return nil
}

func (t *Topic) set(name, text string) (err error) {
	switch name {
	case "partitions":
		t.Partitions, err = parseCount(text)
	case "run":
		t.Run, err = parseCount(text)
	case "size":
		if strings.HasPrefix(text, "lognormal") {
			t.Lognormal = text
		} else {
			t.Sizes, err = ParseSizes(text)
		}
	case "keys":
		t.Keys = text
	case "compressibility":
		t.Compressibility, err = parseShare(text)
	case "tombstones":
		t.Tombstones, err = parseShare(text)
	case "header-bytes":
		t.HeaderBytes = new(int)
		*t.HeaderBytes, err = ParseBytes(text)
	default:
		if !strings.Contains(name, ".") {
			return fmt.Errorf("unknown name: want %s, or a topic config", propertyNames)
		}
		if t.Configs == nil {
			t.Configs = map[string]string{}
		}
		t.Configs[name] = text
	}
	return err
}

const propertyNames = "partitions, size, keys, compressibility, header-bytes, tombstones, run"

func parseCount(text string) (int, error) {
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n < 1 {
		return 0, fmt.Errorf("%q: want a whole number above 0", text)
	}
	return int(n), nil
}

func parseShare(text string) (*float64, error) {
	share, ok := number(text)
	if !ok || share > 1 {
		return nil, fmt.Errorf("%q: want 0 to 1", text)
	}
	return &share, nil
}

// Without returns a copy that lacks the properties and the topic configs for whose names drop returns true. It also
// reports whether any topic had one of them.
func (t *Topics) Without(drop func(name string) bool) (rest *Topics, dropped bool) {
	rest = &Topics{ByNumber: map[int]Topic{}}
	for number, topic := range t.ByNumber {
		configs := len(topic.Configs)
		topic.Configs = maps.Clone(topic.Configs)
		maps.DeleteFunc(topic.Configs, func(name, _ string) bool { return drop(name) })
		cleared := []bool{
			len(topic.Configs) < configs,
			clearIf(drop("partitions"), &topic.Partitions),
			clearIf(drop("size"), &topic.Sizes),
			clearIf(drop("size"), &topic.Lognormal),
			clearIf(drop("keys"), &topic.Keys),
			clearIf(drop("compressibility"), &topic.Compressibility),
			clearIf(drop("header-bytes"), &topic.HeaderBytes),
			clearIf(drop("tombstones"), &topic.Tombstones),
		}
		dropped = dropped || slices.Contains(cleared, true)
		rest.ByNumber[number] = topic
	}
	return rest, dropped
}

// WithoutCreation is like Without, for the properties that apply only when a topic is created.
func (t *Topics) WithoutCreation() (rest *Topics, dropped bool) {
	return t.Without(func(name string) bool { return name == "partitions" || strings.Contains(name, ".") })
}

// clearIf sets a field to its zero value if the condition holds, and reports whether that has changed the field.
func clearIf[T comparable](condition bool, field *T) bool {
	var zero T
	if !condition || *field == zero {
		return false
	}
	*field = zero
	return true
}
