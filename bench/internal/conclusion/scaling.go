package conclusion

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"

	"dyno/bench/draw"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// These parameters identify the configurations in a measurement of throughput by number of producers.
const (
	ParamPath      = "path"      // the variant of the produce path; a plot has one line per variant
	ParamProducers = "producers" // the number of closed-loop clients
)

// Scaling shows how throughput depends on the number of producers, for several variants of the broker's produce path.
type Scaling struct {
	Where string // describes the workload: nodes, record size and partitions
	Paths []Path
}

// Path holds the measurements of one variant of the produce path, sorted by number of producers.
type Path struct {
	Name  string
	Cells []scalingCell
}

// scalingCell contains the measurements of one produce path with one number of producers.
type scalingCell struct {
	Producers float64
	Each      []float64 // records/s of each valid repetition
	P99       float64   // the median p99 in ms; 0 if it was not measured
}

func (c scalingCell) Throughput() float64 { return stats.Median(c.Each) }

// Scalings returns one Scaling per workload, from the configurations that specify a produce path and a number of
// producers. Workloads and produce paths are in order of appearance.
func Scalings(run *record.Run) []Scaling {
	var out []Scaling
	for i := range run.Arms {
		arm := &run.Arms[i]
		n, err := strconv.Atoi(arm.Params[ParamProducers])
		each := arm.Values("throughput")
		hasParams := err == nil && arm.Params[ParamPath] != ""
		if !hasParams || len(each) == 0 || stats.Median(each) <= 0 {
			continue
		}
		where := fmt.Sprintf("%s node(s), %s B, %s partition(s)", arm.Params["nodes"], arm.Params["size"],
			arm.Params["partitions"])
		at := slices.IndexFunc(out, func(s Scaling) bool { return s.Where == where })
		if at < 0 {
			at, out = len(out), append(out, Scaling{Where: where})
		}
		s := &out[at]
		line := slices.IndexFunc(s.Paths, func(p Path) bool { return p.Name == arm.Params[ParamPath] })
		if line < 0 {
			line, s.Paths = len(s.Paths), append(s.Paths, Path{Name: arm.Params[ParamPath]})
		}
		s.Paths[line].Cells = append(s.Paths[line].Cells,
			scalingCell{float64(n), each, Median(run, arm.Name, "response_p99") / 1e6})
	}
	for _, s := range out {
		for _, p := range s.Paths {
			slices.SortFunc(p.Cells, func(a, b scalingCell) int { return cmp.Compare(a.Producers, b.Producers) })
		}
	}
	return out
}

// fitSeed seeds bootstrap resampling, so that a result always produces the same fitted curves.
const fitSeed = 1

// Fits fits the Universal Scalability Law to each produce path that was measured with at least three different numbers
// of producers.
func Fits(run *record.Run) []record.Fit {
	var out []record.Fit
	for _, s := range Scalings(run) {
		for _, p := range s.Paths {
			var points []stats.USLPoint
			for _, c := range p.Cells {
				for _, v := range c.Each {
					if v > 0 { // Zero throughput cannot be fitted.
						points = append(points, stats.USLPoint{N: c.Producers, X: v})
					}
				}
			}
			u, err := stats.FitUSL(points, Confidence, fitSeed)
			if err != nil { // ErrUSL: too few distinct producer counts
				continue
			}
			f := record.Fit{Path: p.Name, Where: s.Where, Lambda: u.Lambda, Sigma: u.Sigma, Kappa: u.Kappa,
				Confidence: Confidence, Peak: u.Peak,
				SigmaRange: finiteRange(u.SigmaRange), KappaRange: finiteRange(u.KappaRange)}
			for i, r := range u.Residuals {
				f.Residuals = append(f.Residuals, record.Residual{Producers: points[i].N, Value: r})
			}
			out = append(out, f)
		}
	}
	return out
}

// finiteRange returns r, or nil if r is unbounded because there were too few measurements.
func finiteRange(r [2]float64) *[2]float64 {
	if math.IsInf(r[1], 1) {
		return nil
	}
	return &r
}

// Difference returns a - b for two independent estimates. If both estimates have a confidence interval, it also returns
// the interval of the difference. With group commit, the fitted contention includes the sync that producers share. The
// difference between two produce paths is therefore more meaningful than the value of one path.
//
// The interval is computed by the MOVER method: Zou and Donner, Construction of confidence limits about effect
// measures: a general approach, Statistics in Medicine 27, 2008.
func Difference(a, b float64, ra, rb *[2]float64) (d float64, r *[2]float64) {
	d = a - b
	if ra == nil || rb == nil {
		return d, nil
	}
	return d, &[2]float64{d - math.Hypot(a-ra[0], rb[1]-b), d + math.Hypot(ra[1]-a, b-rb[0])}
}

// Estimate formats the value v and its interval r, both multiplied by scale.
func Estimate(scale, v float64, r *[2]float64) string {
	if r == nil {
		return draw.Short(scale*v) + " (range unknown)"
	}
	return fmt.Sprintf("%s (%s to %s)", draw.Short(scale*v), draw.Short(scale*r[0]), draw.Short(scale*r[1]))
}
