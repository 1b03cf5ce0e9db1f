package draw

import (
	"math"
	"slices"
	"strconv"
)

// Axis maps values to positions along one dimension of a chart.
type Axis struct {
	Label    string
	From, To float64 // the range of the axis; From < To, and both are positive if Log is set
	Log      bool
	Ticks    []Tick // in ascending order
}

// Tick is a labelled position on an axis.
type Tick struct {
	At    float64 // the value at which the tick is drawn
	Label string
}

// Scale is a function that returns an axis for the range [low, high]. The functions Linear and Log have this type.
type Scale func(label string, low, high float64) Axis

// axisFor returns an axis that covers values, or an empty axis if there are none. A logarithmic scale ignores values
// that are not positive.
func (scale Scale) axisFor(label string, values []float64) Axis {
	if scale("", 1, 2).Log {
		values = slices.DeleteFunc(values, func(v float64) bool { return !(v > 0) })
	}
	if len(values) == 0 {
		return Axis{Label: label}
	}
	return scale(label, slices.Min(values), slices.Max(values))
}

// position returns the position of v as a fraction of the axis: 0 at a.From and 1 at a.To. ok is false if v cannot be
// plotted.
func (a Axis) position(v float64) (_ float64, ok bool) {
	from, to := a.From, a.To
	if a.Log {
		if v <= 0 {
			return 0, false
		}
		v = math.Log(v)
		from = math.Log(from)
		to = math.Log(to)
	}
	if math.IsNaN(v) || math.IsInf(v, 0) {
		return 0, false
	}
	return (v - from) / (to - from), true
}

// headroom is the fraction of an axis that stays empty above the largest value, so that no mark touches the frame.
const headroom = 0.04

// Linear returns a linear axis for the range [low, high], with ticks at round numbers. If low is 0, the axis starts at
// 0.
func Linear(label string, low, high float64) Axis {
	span := high - low
	if span <= 0 {
		span = math.Max(math.Abs(high), 1)
	}
	step := roundAbove(span / 5)
	first, last := math.Floor(low/step), math.Ceil(high/step)
	if last*step-high < headroom*span {
		last++
	}
	if first != 0 && low-first*step < headroom*span {
		first--
	}
	a := Axis{Label: label, From: first * step, To: last * step}
	for k := first; k <= last; k++ {
		a.Ticks = append(a.Ticks, Tick{k * step, Short(k * step)})
	}
	return a
}

// decadesOnly is the span, in powers of ten, from which a logarithmic axis has ticks only at powers of ten.
const decadesOnly = 2.5

// logLabel adds "log scale" to an axis label, because readers easily miss that the ticks are logarithmic.
func logLabel(label string) string {
	if label == "" {
		return "log scale"
	}
	return label + ", log scale"
}

// Log returns a logarithmic axis for the range [low, high]. Both limits must be positive.
func Log(label string, low, high float64) Axis {
	a := Axis{Label: logLabel(label), Log: true, From: roundBelow(low), To: roundAbove(high * (1 + headroom))}
	plain := math.Log10(a.To/a.From) >= decadesOnly
	if plain {
		a.From = decadeBelow(a.From)
		for a.To = a.From; a.To < high*(1+headroom); a.To *= 10 {
		}
	}
	for v := a.From; v <= a.To*1.001; {
		a.Ticks = append(a.Ticks, Tick{v, Short(v)})
		if plain {
			v *= 10
		} else {
			v = roundAbove(v * 1.01)
		}
	}
	return a
}

// Powers returns a logarithmic axis for the range [low, high], with ticks at low, low*base, low*base^2 and so on.
func Powers(label string, low, high, base float64) Axis {
	a := Axis{Label: logLabel(label), Log: true, From: low / 1.15, To: high * 1.15}
	for v := low; v <= high*1.001; v *= base {
		a.Ticks = append(a.Ticks, Tick{v, Short(v)})
	}
	return a
}

func decadeBelow(v float64) float64 {
	return math.Pow(10, math.Floor(math.Log10(v)+1e-9))
}

// roundAbove rounds v up to 1, 2 or 5 times a power of ten.
func roundAbove(v float64) float64 {
	d := decadeBelow(v)
	for _, m := range []float64{1, 2, 5} {
		if m*d >= v*(1-1e-9) {
			return m * d
		}
	}
	return 10 * d
}

// roundBelow rounds v down to 1, 2 or 5 times a power of ten.
func roundBelow(v float64) float64 {
	d := decadeBelow(v)
	for _, m := range []float64{5, 2} {
		if m*d <= v*(1+1e-9) {
			return m * d
		}
	}
	return d
}

// Short formats v compactly and without an exponent. It uses three significant digits, so that 1500000 becomes 1.5M,
// except that four-digit integers are written in full.
func Short(v float64) string {
	switch a := math.Abs(v); {
	case a >= 999.5e6:
		return digits(v/1e9) + "G"
	case a >= 999.5e3:
		return digits(v/1e6) + "M"
	case a >= 9995:
		return digits(v/1e3) + "k"
	case a >= 999.5:
		return strconv.FormatFloat(v, 'f', 0, 64)
	}
	return digits(v)
}

func digits(v float64) string {
	const significant = 3
	if v == 0 || math.IsNaN(v) || math.IsInf(v, 0) {
		return strconv.FormatFloat(v+0, 'f', -1, 64)
	}
	scale := math.Pow(10, significant-1-math.Floor(math.Log10(math.Abs(v))))
	return strconv.FormatFloat(math.Round(v*scale)/scale, 'f', -1, 64)
}
