package conclusion

import (
	"fmt"
	"strings"
	"time"

	"dyno/loadgen"
)

// Guard returns a function for loadgen.Config.Watch. The function stops a load once a limit has been missed in every
// second for the given time. A second that measures nothing for a limit neither counts nor ends such a period.
func Guard(limits []Limit, patience time.Duration) func(*loadgen.Second) string {
	missedFor := make([]time.Duration, len(limits))
	return func(sec *loadgen.Second) string {
		for i := range limits {
			switch missed, measured := limits[i].missedIn(sec); {
			case !measured || !sec.Timed:
			case !missed:
				missedFor[i] = 0
			default:
				missedFor[i] += sec.Length
				if missedFor[i].Round(time.Second) >= patience {
					return stoppedBy(limits[i]) + fmt.Sprint(patience)
				}
			}
		}
		return ""
	}
}

// stoppedBy returns the start of the reason for which Guard stops a load because of a limit.
func stoppedBy(l Limit) string { return l.Text + " was missed in every second for " }

// missedIn judges one second of a load.
func (l *Limit) missedIn(sec *loadgen.Second) (missed, measured bool) {
	switch l.Figure {
	case "rate":
		return float64(sec.Acked) < l.Limit*float64(sec.Due), sec.Due+sec.Acked > 0
	case "errors":
		return sec.Errors > 0 && float64(sec.AllErrors) > l.Limit, sec.Errors+sec.Acked > 0
	case "errors" + shareSuffix:
		return float64(sec.Errors) > l.Limit*float64(sec.Errors+sec.Acked), sec.Errors+sec.Acked > 0
	case "lag":
		return float64(sec.Lag) > l.Limit, true
	}
	series, quantile, _ := strings.Cut(l.Figure, "_")
	if series != "response" && series != "e2e" {
		return false, false // only the end of the load can tell
	}
	return sec.Misses(series, percentileOf(quantile), time.Duration(l.Limit))
}
