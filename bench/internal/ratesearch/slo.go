package ratesearch

import (
	"fmt"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/loadgen"
)

// Bound is one condition of an SLO: a quantile of the response time or of the end-to-end latency, measured from the
// scheduled send time, must not exceed AtMost.
type Bound struct {
	Quantile string // such as p50, p999 or max; the prefix e2e- selects the end-to-end latency
	AtMost   time.Duration
}

const endToEndPrefix = "e2e-"

// ParseBound parses an SLO condition such as p99=10ms or e2e-p99=50ms. Error: ErrUsage.
func ParseBound(text string) (Bound, error) {
	rest, endToEnd := strings.CutPrefix(strings.ToLower(strings.TrimSpace(text)), endToEndPrefix)
	name, d, err := conclusion.ParseQuantileLimit(rest)
	if err != nil {
		return Bound{}, fmt.Errorf("%w: SLO %q: %w", process.ErrUsage, text, err)
	}
	if endToEnd {
		name = endToEndPrefix + name
	}
	return Bound{name, d}, nil
}

func (b Bound) endToEnd() bool { return strings.HasPrefix(b.Quantile, endToEndPrefix) }

// measured returns the bound's quantile in a load. It returns false if the load did not measure the quantile.
func (b Bound) measured(res *lab.LoadResult) (time.Duration, bool) {
	name, endToEnd := strings.CutPrefix(b.Quantile, endToEndPrefix)
	if !endToEnd {
		return time.Duration(conclusion.ResponseQuantile(&res.Report, &res.Detail, name)), true
	} else if res.Report.E2E == nil {
		return 0, false
	} else if _, further := loadgen.FurtherQuantiles()[name]; further {
		return time.Duration(res.Detail.Percentiles["e2e_"+name]), true
	}
	return time.Duration(conclusion.Quantile(res.Report.E2E, name)), true
}

func (b Bound) String() string { return fmt.Sprintf("%s<=%v", b.Quantile, b.AtMost) }

func SloText(slo []Bound) string {
	words := make([]string, len(slo))
	for i, b := range slo {
		words[i] = b.String()
	}
	return strings.Join(words, ",")
}

// backlogShareMax limits the share of a trial's records that can still be unacknowledged when the measurement ends. A
// larger share means that the backlog is growing. A single slow response is not enough to reach the limit.
const backlogShareMax = 0.05

// expectedInFlight returns the number of records that would be in flight at any time if all had the median response
// time.
func expectedInFlight(res *lab.LoadResult) float64 {
	if res.Detail.Window <= 0 || res.Report.Response == nil {
		return 0
	}
	return float64(res.Detail.Confirmed) * float64(res.Report.Response.P50) / float64(res.Detail.Window)
}

// judgeRate returns the reason why a fixed-rate load missed the SLO, or "" if it met the SLO. Every bound must be met,
// every record must be acknowledged, the backlog must not grow, any consumers must keep up, and the generator must not
// be the bottleneck. The second result is true if the generator was the bottleneck, in which case the trial says
// nothing about the cluster. Verification failures are not handled here, because they end the search. The
// duration is how long the workload itself keeps a record from its consumers.
func judgeRate(slo []Bound, res *lab.LoadResult, delay time.Duration) (why string, generator bool) {
	r := &res.Report
	switch behind := lab.DescribeAnomalies(res); {
	case r.Saturated == loadgen.BottleneckGenerator:
		return "the generator is the bottleneck: " + res.Detail.Why, true
	case behind != "":
		return behind, false
	case r.Saturated != loadgen.BottleneckNone:
		return "the backlog grows: " + res.Detail.Why, false
	case float64(res.Detail.After)-expectedInFlight(res) > backlogShareMax*float64(res.Detail.Confirmed):
		return fmt.Sprintf("the backlog grows: %d of %d records were answered after the window",
			res.Detail.After, res.Detail.Confirmed), false
	case r.E2E == nil && res.Detail.Consumption != nil:
		return "the consumers fall behind: they did not receive every record", false
	case r.E2E != nil && float64(r.E2E.P50-r.Response.P50-int64(delay)) > backlogShareMax*float64(res.Detail.Window):
		// The median ignores a short pause, but it grows with the window if the consumers are too slow.
		return fmt.Sprintf("the consumers fall behind: the median end-to-end latency is %v",
			time.Duration(r.E2E.P50).Round(time.Millisecond)), false
	}
	for _, b := range slo {
		if v, ok := b.measured(res); !ok {
			return b.Quantile + " was not measured", false
		} else if v > b.AtMost {
			return fmt.Sprintf("%s is %v", b.Quantile, v.Round(10*time.Microsecond)), false
		}
	}
	return "", false
}
