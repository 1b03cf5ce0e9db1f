package shape

import (
	"errors"
	"fmt"
	"math"
	"sort"
	"strings"
	"time"

	"github.com/dustin/go-humanize"
)

// RateUnit says what a Rate counts.
type RateUnit int

// These are the units of a rate.
const (
	Records RateUnit = iota // per second
	Bytes                   // of keys and values per second
	Times                   // a multiple of a workload's rate
)

// ParseRate parses a rate such as 5000, 10k, 1.5M/s, 5MB/s or 3x.
func ParseRate(text string) (float64, RateUnit, error) {
	bad := fmt.Errorf("%q: want records per second such as 5000 or 10k, bytes such as 5MB/s, or a multiple of the "+
		"workload's rate such as 3x", text)
	plain := strings.NewReplacer(" ", "", "_", "").Replace(text)
	if before, bits := strings.CutSuffix(strings.TrimSuffix(plain, "/s"), "b"); bits &&
		strings.ContainsAny(before, "KMG") {
		return 0, 0, fmt.Errorf("%q could mean bits or bytes: give bytes, such as 5MB/s", text)
	}
	plain = strings.TrimSuffix(strings.ToLower(plain), "/s")
	if strings.HasSuffix(plain, "b") {
		n, err := humanize.ParseBytes(plain)
		if err != nil || strings.Contains(plain, ",") {
			return 0, 0, bad
		}
		return float64(n), Bytes, nil
	}
	unit, factor := Records, 1.0
	switch last := max(len(plain)-1, 0); plain[last:] {
	case "x":
		plain, unit = plain[:last], Times
	case "k":
		plain, factor = plain[:last], 1e3
	case "m":
		plain, factor = plain[:last], 1e6
	}
	v, ok := number(plain)
	if !ok {
		return 0, 0, bad
	}
	return v * factor, unit, nil
}

// Curve is a rate over time, in one of two forms.
//
// If Times is set, the rate changes linearly from one point to the next, and stays at the last rate.
// Otherwise the rates are steps of equal length, which together fill a period and then repeat.
type Curve struct {
	Rates []float64       `json:"rates"`
	Times []time.Duration `json:"times_ns,omitempty"`
	// Period is the period of the steps in a load without a duration.
	Period time.Duration `json:"period_ns,omitempty"`
}

// ParseCurve parses steps such as 100,500,0,200, or points such as 0s=100,1m=5k.
func ParseCurve(text string) (*Curve, error) {
	list, err := items(text)
	if err != nil {
		return nil, err
	} else if len(list) < 2 {
		return nil, errors.New("want at least two rates, such as 100,500,200 or 0s=100,1m=5k")
	}
	c, timed := &Curve{}, strings.Contains(text, "=")
	for i, item := range list {
		if timed {
			when, rest, _ := strings.Cut(item, "=")
			at, err := time.ParseDuration(strings.ReplaceAll(when, " ", ""))
			outOfOrder := at < 0 || i > 0 && at < c.Times[i-1]
			if err != nil || rest == "" || outOfOrder {
				return nil, fmt.Errorf("%q: want TIME=RATE with ascending times, such as 30s=500", item)
			}
			c.Times, item = append(c.Times, at), rest
		}
		rate, unit, err := ParseRate(item)
		if err != nil || unit != Records {
			return nil, fmt.Errorf("%q: want records per second, such as 0, 500 or 10k", item)
		}
		c.Rates = append(c.Rates, rate)
	}
	if timed && c.Times[0] > 0 {
		c.Times = append([]time.Duration{0}, c.Times...)
		c.Rates = append([]float64{c.Rates[0]}, c.Rates...)
	}
	if timed && c.Length() == 0 {
		return nil, errors.New("all points are at 0s: give a later point")
	} else if c.Mean() == 0 {
		return nil, errors.New("the rate is 0 all the time, so the load would send nothing")
	}
	return c, nil
}

// Length returns the time of the last point, or the period of the steps.
func (c *Curve) Length() time.Duration {
	if len(c.Times) > 0 {
		return c.Times[len(c.Times)-1]
	}
	return c.Period
}

// segments returns the curve as linear pieces. The argument is the period of steps.
func (c *Curve) segments(period time.Duration) (list []segment) {
	for i, rate := range c.Rates {
		if len(c.Times) == 0 {
			each := float64(period) / float64(len(c.Rates))
			list = append(list, segment{start: float64(i) * each, length: each, from: rate, to: rate})
		} else if i > 0 && c.Times[i] > c.Times[i-1] {
			list = append(list, segment{start: float64(c.Times[i-1]), length: float64(c.Times[i] - c.Times[i-1]),
				from: c.Rates[i-1], to: rate})
		}
	}
	return list
}

// Mean returns the mean rate up to the last point, or of all steps.
func (c *Curve) Mean() float64 {
	var area, length float64
	for _, s := range c.segments(time.Second) {
		area, length = area+s.area(s.length), length+s.length
	}
	return area / length
}

// segment is a linear piece of a curve. Its times are in ns.
type segment struct {
	start, length float64
	from, to      float64 // the rates at both ends
	before        float64 // the area under all earlier segments
}

// area returns the area under the first t ns of the segment.
func (s *segment) area(t float64) float64 { return t * (s.from + (s.to-s.from)*t/s.length/2) }

// Warp converts even time to real time. Even time is how long a load at the curve's mean rate would need for
// the same number of records. Both are in ns from the start of the curve.
type Warp struct {
	segments []segment // with the rates divided by their mean
	length   float64
	repeats  bool
	final    float64 // the rate after the last segment, unless the segments repeat
}

// Warp lays the curve over a timed window of the given length.
func (c *Curve) Warp(window time.Duration) *Warp {
	mean := c.Mean()
	w := &Warp{segments: c.segments(window), repeats: len(c.Times) == 0, final: c.Rates[len(c.Rates)-1] / mean}
	var area float64
	for i := range w.segments {
		s := &w.segments[i]
		s.from /= mean
		s.to /= mean
		s.before = area
		area, w.length = area+s.area(s.length), s.start+s.length
	}
	return w
}

// Real returns the real time at which an even time is reached, or +Inf if it never is.
func (w *Warp) Real(even float64) float64 {
	var whole float64
	if even >= w.length && !w.repeats {
		if w.final == 0 {
			return math.Inf(1)
		}
		return w.length + (even-w.length)/w.final
	} else if even >= w.length {
		whole = math.Floor(even/w.length) * w.length
		even = max(even-whole, 0)
	}
	s := &w.segments[sort.Search(len(w.segments), func(i int) bool { return w.segments[i].before > even })-1]
	// This form of the quadratic formula also holds for a constant rate.
	left := even - s.before
	if sum := s.from + math.Sqrt(max(0, s.from*s.from+2*(s.to-s.from)/s.length*left)); sum > 0 {
		return whole + s.start + min(2*left/sum, s.length)
	}
	return whole + s.start
}

// Idle returns for how long the rate is 0 in a timed window of the given length.
func (w *Warp) Idle(window time.Duration) time.Duration {
	var idle float64
	for _, s := range w.segments {
		if s.from+s.to == 0 {
			idle += max(0, min(s.length, float64(window)-s.start))
		}
	}
	if !w.repeats && w.final == 0 {
		idle += max(0, float64(window)-w.length)
	}
	return time.Duration(idle)
}
