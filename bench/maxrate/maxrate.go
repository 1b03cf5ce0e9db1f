// Package maxrate exports the search settings that bench.MaxrateConfig takes. The search for the highest rate that
// meets an SLO is run by bench.RunMaxrate.
package maxrate

import "dyno/bench/internal/ratesearch/maxrate"

// Config sets the range and the precision of the search for the highest rate that meets an SLO.
type Config = maxrate.Config
