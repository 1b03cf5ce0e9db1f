package conclusion

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"dyno/bench/record"
)

// ByteWord formats a size in bytes, such as "1.5 GiB".
func ByteWord(n int64) string {
	if n < Kib {
		return fmt.Sprintf("%d B", n)
	}
	const units = "KMGT"
	v, i := float64(n)/Kib, 0
	for ; v >= Kib && i < len(units)-1; i++ {
		v /= Kib
	}
	return fmt.Sprintf("%.1f %ciB", v, units[i])
}

const (
	Kib = 1 << 10
	Mib = 1 << 20
)

// SizeName formats a size for use in the name of a configuration, such as "4KiB".
func SizeName(n int) string {
	if n >= Mib {
		return strconv.Itoa(n/Mib) + "MiB"
	}
	if n < Kib {
		return strconv.Itoa(n) + "B"
	}
	return strconv.Itoa(n/Kib) + "KiB"
}

// PlainForm returns a printf format that prints v with about four significant digits and no exponent.
func PlainForm(v float64) string {
	switch {
	case v >= 1000:
		return "%.0f"
	case v >= 100:
		return "%.1f"
	case v >= 1:
		return "%.2f"
	}
	return "%.3f"
}

// Join joins the non-empty texts with semicolons.
func Join(texts ...string) string {
	return strings.Join(slices.DeleteFunc(texts, func(t string) bool { return t == "" }), "; ")
}

// TargetText is a performance target in text form: the required value, the measured value and its confidence interval.
type TargetText struct {
	Want, Found, Span string
	interval          string // Span without the confidence level and the number of repetitions
}

// TextOf formats a performance target and the value that the run measured for it.
func TextOf(run *record.Run, t *record.Target) TargetText {
	level := fmt.Sprintf(" (%.0f %%, n=%d)", 100*t.Coverage, t.Repetitions)
	if !t.Bound() {
		want := fmt.Sprintf("≥ %.2fx", t.AtLeast)
		if t.Upper() {
			want = fmt.Sprintf("≤ %.2fx", t.AtMost)
		}
		found := fmt.Sprintf("%.2fx", t.Ratio)
		switch rounded := strings.HasSuffix(want, " "+found); { // Rounding must not hide a miss.
		case rounded && t.Upper() && t.Ratio > t.AtMost:
			found = "just above " + found
		case rounded && !t.Upper() && t.Ratio < t.AtLeast:
			found = "just below " + found
		}
		interval := fmt.Sprintf("%.2f to %.2f", t.Low, t.High)
		return TargetText{want, found, interval + level, interval}
	}
	unit, _ := run.Unit(t.Measure)
	show := func(v float64) string { return formatAmount(v, unit.Unit) }
	x := TargetText{Want: "≤ " + show(t.AtMost), Found: show(t.Value), interval: show(t.Low) + " to " + show(t.High)}
	if x.Found == show(t.AtMost) && t.Value > t.AtMost {
		x.Found = "just above " + x.Found
	}
	if t.Worst {
		x.interval = fmt.Sprintf("the worst of %d, best %s", t.Repetitions, show(t.Low))
		level = ""
	}
	if t.Worst && t.Result == record.Failed && t.Repetitions == 0 {
		x.Found, x.interval = "not measured", "no repetition reached the measurement"
	}
	if arm := run.Arm(t.Arm); t.Worst && arm != nil {
		if _, broken := worstCaseSamples(arm, t.Measure); broken {
			x.interval += ", and a repetition failed"
		}
	}
	x.Span = x.interval + level
	return x
}

// formatAmount formats a value with its unit. It scales times to µs, ms or s, and sizes to binary units. For a count,
// unit names the thing that is counted.
func formatAmount(v float64, unit string) string {
	switch {
	case unit == "ns" && v >= 1e9:
		return fmt.Sprintf("%.2f s", v/1e9)
	case unit == "ns" && v > 0 && v < 1e6:
		return fmt.Sprintf("%.0f µs", v/1e3)
	case unit == "ns":
		return fmt.Sprintf("%.0f ms", v/1e6)
	case unit == "B":
		return ByteWord(int64(v))
	case v == float64(int64(v)):
		return fmt.Sprintf("%.0f %s", v, unit)
	}
	return fmt.Sprintf(PlainForm(v)+" %s", v, unit)
}

// RepetitionsWord formats a configuration's repetition count. If some repetitions are invalid, the form is
// "valid/total".
func RepetitionsWord(arm *record.Arm) string {
	n, of := countValid(arm), len(arm.Repetitions)
	if n == of {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d/%d", n, of)
}

// Times formats a ratio, such as "2.50x".
func Times(f float64) string { return fmt.Sprintf(PlainForm(f)+"x", f) }

// FactorText formats a measured ratio with its confidence interval, followed by the claimed ratio if there is one.
func FactorText(f *record.Factor) string {
	text := fmt.Sprintf("%s, %s to %s (%.0f %%, n=%d)", Times(f.Ratio), Times(f.Low), Times(f.High), 100*f.Coverage,
		f.Repetitions)
	if f.Claimed > 0 {
		text += fmt.Sprintf("; claimed: %s", Times(f.Claimed))
	}
	return text
}
