package limiteddisk

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Limits describes a disk. A zero field sets no limit, and the zero value stands for no disk of the broker's own. A
// pointer to Limits is the value of a command-line flag.
type Limits struct {
	BytesPerSecond int64
	IOPS           int64
	Latency        time.Duration // added to each operation; requires Queue
	Queue          bool          // reads and writes wait in one queue
}

// Cloud has the baseline figures of a general-purpose cloud volume.
var Cloud = Limits{BytesPerSecond: 125e6, IOPS: 3000, Latency: 2 * time.Millisecond, Queue: true}

const syntax = "want a list such as 125MB/s,3000iops,2ms, in which each part is optional, or cloud for these figures"

var (
	figure    = regexp.MustCompile(`^([0-9]+(?:\.[0-9]+)?) ?([a-zA-Zµ/]+)$`)
	byteUnits = map[string]float64{"kB/s": 1e3, "KB/s": 1e3, "MB/s": 1e6, "GB/s": 1e9, "KiB/s": 1 << 10,
		"MiB/s": 1 << 20, "GiB/s": 1 << 30}
	timeUnits = map[string]float64{"us": 1e3, "µs": 1e3, "ms": 1e6, "s": 1e9}
)

// Parse reads a comma-separated list of a bandwidth, an operation rate, a latency, and the words "queue" and "cloud".
// The other parts override the figures of "cloud".
func Parse(text string) (Limits, error) {
	var l, defaults Limits
	given := map[string]bool{}
	for part := range strings.SplitSeq(text, ",") {
		kind, err := strings.TrimSpace(part), error(nil)
		switch kind {
		case "cloud":
			defaults = Cloud
		case "queue":
			l.Queue = true
		default:
			if kind, err = l.setFigure(kind); err != nil {
				return Limits{}, err
			}
		}
		if given[kind] {
			return Limits{}, fmt.Errorf("%s is given twice", kind)
		}
		given[kind] = true
	}
	if l.BytesPerSecond == 0 {
		l.BytesPerSecond = defaults.BytesPerSecond
	}
	if l.IOPS == 0 {
		l.IOPS = defaults.IOPS
	}
	if !given["the latency"] {
		l.Latency = defaults.Latency
	}
	if l == (Limits{Queue: l.Queue}) {
		return Limits{}, errors.New("no limit is given: " + syntax)
	}
	l.Queue = l.Queue || given["the latency"] || defaults.Queue
	return l, nil
}

// setFigure sets the field that a number with a unit belongs to, and returns the name of that field.
func (l *Limits) setFigure(part string) (kind string, err error) {
	m := figure.FindStringSubmatch(part)
	if m == nil {
		return "", fmt.Errorf("%q is not a number with a unit: %s", part, syntax)
	}
	n, _ := strconv.ParseFloat(m[1], 64) // A number that is too large becomes infinite, and is out of range.
	var inRange bool
	var want string
	switch unit := m[2]; {
	case byteUnits[unit] > 0:
		n *= byteUnits[unit]
		kind = "the bandwidth"
		inRange = n >= 1e5 && n <= 1e11
		want = "0.1MB/s to 100GB/s"
		l.BytesPerSecond = int64(n + 0.5)
	case strings.EqualFold(unit, "iops"):
		l.IOPS = int64(n)
		kind = "the operation rate"
		inRange = n >= 10 && n <= 1e7 && n == float64(l.IOPS)
		want = "a whole number from 10iops to 10000000iops"
	case timeUnits[unit] > 0:
		n *= timeUnits[unit]
		kind = "the latency"
		inRange = n <= 1e9
		want = "at most 1s"
		l.Latency = time.Duration(n + 0.5)
	default:
		return "", fmt.Errorf("%q has an unknown unit: %s", part, syntax)
	}
	if !inRange {
		return "", fmt.Errorf("%s %s is out of range: want %s", kind, part, want)
	}
	return kind, nil
}

// IsZero reports whether l stands for no disk of the broker's own.
func (l Limits) IsZero() bool { return l == Limits{} }

// String returns the limits in the form that Parse reads. Equal limits have equal texts.
func (l Limits) String() string {
	var parts []string
	add := func(n float64, unit string) {
		if n > 0 {
			parts = append(parts, strconv.FormatFloat(n, 'f', -1, 64)+unit)
		}
	}
	add(float64(l.BytesPerSecond)/1e6, "MB/s")
	add(float64(l.IOPS), "iops")
	add(float64(l.Latency)/1e6, "ms")
	if l.Queue && l.Latency == 0 {
		parts = append(parts, "queue")
	}
	return strings.Join(parts, ",")
}

// Set implements pflag.Value.
func (l *Limits) Set(text string) (err error) {
	*l, err = Parse(text)
	return err
}

// Type implements pflag.Value.
func (*Limits) Type() string { return "limits" }
