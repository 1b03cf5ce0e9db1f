package stats

import (
	"time"

	"dyno/internal/timeseries"
)

// SteadyMin is the minimum duration of a time series that can be tested for a steady state.
const SteadyMin = timeseries.SteadyMin

// Phase is a part of a time series in which the values either stay flat or drift in one direction.
type Phase = timeseries.Phase

// Steadiness is the result of testing a time series for a steady state. It lists the flat or drifting phases of the
// series. Phases is empty if the series is too short or too noisy to be judged.
type Steadiness = timeseries.Steadiness

// ThroughputSteadiness divides a series of rates, one for each time step, into flat or drifting phases. Two parts of
// the series are different phases if their rates are at least 10 % apart and noise cannot explain the difference. The
// rates must be finite and not negative. See [timeseries.ThroughputSteadiness] for the details.
func ThroughputSteadiness(rates []float64, step time.Duration) Steadiness {
	return timeseries.ThroughputSteadiness(rates, step)
}

// LatencySteadiness is like ThroughputSteadiness for a series of latencies. Two parts of the series are different
// phases only if their latencies differ by a factor of at least 1.5.
func LatencySteadiness(latencies []float64, step time.Duration) Steadiness {
	return timeseries.LatencySteadiness(latencies, step)
}

// MSER returns the number of leading values that belong to the warm-up, using batches of the given size (usually five).
// If the second result is false, the series is too short or was still changing, and the number is meaningless. See
// [timeseries.MSER] for the method.
func MSER(xs []float64, batch int) (cut int, steady bool) { return timeseries.MSER(xs, batch) }
