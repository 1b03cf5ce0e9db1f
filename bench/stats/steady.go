package stats

import (
	"time"

	"dyno/internal/timeseries"
)

// SteadyMin is the shortest time that a series must cover to be tested for steadiness.
const SteadyMin = timeseries.SteadyMin

// Phase is a stretch of a series that is level, or that drifts in one direction.
type Phase = timeseries.Phase

// Steadiness is a series divided into phases. Phases is empty if the series is too short or too noisy for a verdict.
type Steadiness = timeseries.Steadiness

// ThroughputSteadiness divides a series of rates, one for each time step, into phases. Two levels are different phases
// if they are at least 10 % apart and noise cannot explain the difference. The rates must be finite and not negative.
// See [timeseries.ThroughputSteadiness] for the details.
func ThroughputSteadiness(rates []float64, step time.Duration) Steadiness {
	return timeseries.ThroughputSteadiness(rates, step)
}

// LatencySteadiness is like ThroughputSteadiness for a series of latencies. Two levels are different phases only if
// they differ by a factor of at least 1.5.
func LatencySteadiness(latencies []float64, step time.Duration) Steadiness {
	return timeseries.LatencySteadiness(latencies, step)
}

// MSER returns the number of leading values that belong to the warm-up, using batches of the given size (usually five).
// If the second result is false, the series is too short or was still changing, and the number is meaningless. See
// [timeseries.MSER] for the method.
func MSER(xs []float64, batch int) (cut int, steady bool) { return timeseries.MSER(xs, batch) }
