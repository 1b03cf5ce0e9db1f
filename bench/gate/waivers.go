package gate

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"dyno/internal/textfile"
)

// Waiver temporarily allows a metric to exceed its base by a given amount.
type Waiver struct {
	// Metric is a name or a pattern. "func NAME" stands for the work of a function in any metric, and "wait NAME" for
	// the new waits that involve a function.
	Metric  string
	Share   float64 // allowed increase as a fraction of the baseline value; 0 if Value is set
	Value   float64 // allowed increase in the metric's unit; 0 if Share is set
	Reason  string
	Expires time.Time // the first day (UTC) on which the waiver no longer applies
}

// waiverDaysMax is the maximum lifetime of a waiver, in days. When a waiver expires, the regression should have been
// fixed or accepted into the baseline.
const waiverDaysMax = 90

// ErrWaiver means that the waivers file is invalid.
var ErrWaiver = errors.New("waivers")

// waiversFile is the YAML schema of the waivers file.
type waiversFile struct {
	Waivers []struct {
		Metric   string `yaml:"metric" doc:"name of the metric, as in the report; * stands for any workload"`
		Function string `yaml:"function" doc:"instead of a metric: the function whose work may grow, as in the report"`
		Wait     string `yaml:"wait" doc:"instead of a metric and an increase: a function that may cause new waits"`
		Allow    string `yaml:"allow" doc:"allowed increase: 3%, or a number in the metric's unit"`
		Reason   string `yaml:"reason" doc:"why the increase is acceptable"`
		Expires  string `yaml:"expires" doc:"expiry date, such as 2027-01-31"`
	} `yaml:"waivers"`
}

// ReadWaivers parses the contents of a waivers file. The file name is used only in errors. The format is:
//
//	waivers:
//	  - metric: three/produce/wal-bytes
//	    allow: 3%            # allowed increase: a percentage, or a number in the metric's unit
//	    reason: the record header has its own checksum
//	    expires: 2027-01-31  # the first day on which the waiver no longer applies
//
// All errors wrap ErrWaiver. It is an error if a waiver has already expired, expires more than 90 days from now, or
// names a metric that the known callback rejects. These checks keep a forgotten waiver from hiding an unrelated
// regression. If now is zero, any date is accepted.
func ReadWaivers(name string, raw []byte, known func(metric string) bool, now time.Time) ([]Waiver, error) {
	var file waiversFile
	doc, err := textfile.Parse(name, raw)
	if err == nil {
		err = doc.Decode(&file)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrWaiver, err)
	}
	var out []Waiver
	seen := map[string]bool{}
	for i, x := range file.Waivers {
		w := Waiver{Metric: x.Metric, Reason: strings.TrimSpace(x.Reason)}
		fail := func(key, format string, args ...any) error {
			at := fmt.Sprintf("waivers.%d.%s", i, key)
			return fmt.Errorf("%w: %w", ErrWaiver, doc.Errorf(at, "%q: %w", w.Metric, fmt.Errorf(format, args...)))
		}
		if x.Wait != "" {
			w.Metric = "wait " + x.Wait
			if x.Metric+x.Function+x.Allow != "" {
				return nil, fail("wait", "a waiver for a wait has only a reason and an expiry date")
			}
			x.Allow = "1"
		} else if x.Function != "" {
			w.Metric = "func " + x.Function
			if x.Metric != "" || !strings.HasSuffix(strings.TrimSpace(x.Allow), "%") {
				return nil, fail("function", "a waiver for a function names no metric, and allows a percentage")
			}
		} else if !known(w.Metric) {
			return nil, fail("metric", "no such metric: remove the waiver or correct the name")
		}
		if seen[w.Metric] {
			return nil, fail("metric", "the metric is waived twice")
		}
		seen[w.Metric] = true
		if w.Reason == "" {
			return nil, fail("reason", "the waiver has no reason")
		}
		if err := w.parseAllow(x.Allow); err != nil {
			return nil, fail("allow", "%w", err)
		}
		if err := w.parseExpiry(x.Expires, now); err != nil {
			return nil, fail("expires", "%w", err)
		}
		out = append(out, w)
	}
	return out, nil
}

func (w *Waiver) parseAllow(text string) error {
	number, share := strings.CutSuffix(strings.TrimSpace(text), "%")
	v, err := strconv.ParseFloat(strings.TrimSpace(number), 64)
	if err != nil || !(v > 0) || math.IsInf(v, 0) {
		return fmt.Errorf("allow: %q: want the allowed increase, such as 3%% or 0.5", text)
	}
	if share {
		w.Share = v / 100
	} else {
		w.Value = v
	}
	return nil
}

func (w *Waiver) parseExpiry(text string, now time.Time) (err error) {
	if w.Expires, err = time.Parse(time.DateOnly, text); err != nil {
		return fmt.Errorf("expires: %q: want a date such as 2027-01-31", text)
	}
	switch {
	case now.IsZero():
	case !now.Before(w.Expires):
		return fmt.Errorf("the waiver expired on %s: remove it, and either fix the regression or write a new baseline",
			text)
	case w.Expires.Sub(now) > waiverDaysMax*24*time.Hour:
		return fmt.Errorf("expires: %s: a waiver must expire within %d days", text, waiverDaysMax)
	}
	return nil
}

// limit returns the highest value that the waiver allows.
func (w *Waiver) limit(base float64) float64 { return base*(1+w.Share) + w.Value }
