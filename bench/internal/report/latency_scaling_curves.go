package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// rates plots each response time quantile against the offered rate, with one line per system. It uses the
// configurations whose rate is a percentage of their system's maximum rate.
func (p *page) rates() (section, error) {
	s := section{ID: "rates", Title: "Response time by offered rate",
		Words: []string{"Medians of the valid repetitions. Each system is offered fractions of its own maximum " +
			"rate, so the lines end at different rates. Above the maximum, the backlog grows and the response time " +
			"approaches the length of the window."}}
	offered := func(arm *record.Arm) float64 { return conclusion.Median(p.Run, arm.Name, "offered") }
	var systems []block
	for _, b := range blocksOf(p.Run, conclusion.ParamSystem) {
		b.Arms = slices.DeleteFunc(b.Arms, func(arm *record.Arm) bool {
			return arm.Params[conclusion.ParamShare] == "" || offered(arm) <= 0
		})
		slices.SortFunc(b.Arms, func(x, y *record.Arm) int { return cmp.Compare(offered(x), offered(y)) })
		if len(b.Arms) > 0 {
			systems = append(systems, b)
		}
	}
	for _, r := range [][2]string{{"p50", "response_p50"}, {"p99", "response_p99"}, {"p99.9", "response_p999"}} {
		plot := draw.Plot{Title: r[0] + " by offered rate",
			Text: "A flat line means that more load adds no latency. The line bends where the system saturates."}
		plot.Data.Head = []string{"system", "% of its maximum", "offered, records/s", r[0] + ", ms"}
		for _, system := range systems {
			line := draw.Series{Name: system.Name, Hue: p.hue(system.Name), Line: true, Dots: true}
			for _, arm := range system.Arms {
				response := conclusion.Median(p.Run, arm.Name, r[1]) / 1e6
				addPoint(&plot, &line, arm.Params[conclusion.ParamShare], offered(arm), response)
			}
			plot.Series = append(plot.Series, line)
		}
		s.plot(&plot, "records/s offered", valueAxis, "ms", draw.Log)
	}
	return s, nil
}

// scaling plots throughput against the number of producers, with the fitted curve and parameters of each produce path.
func (p *page) scaling() (section, error) {
	s := section{ID: "scaling", Title: "Throughput by number of producers", Words: []string{
		"The curves are the Universal Scalability Law, X(N) = λN / (1 + σ(N−1) + κN(N−1)), fitted to all " +
			"repetitions. σ is contention, the serialized share of the work. κ is coherence, the cost per pair of " +
			"producers. With group commit, σ includes the sync that producers share, so compare σ between paths.",
	}}
	all := p.Run.Verdict.Fits
	if len(all) == 0 {
		all = conclusion.Fits(p.Run) // Older results do not store their fitted curves.
	}
	for _, sc := range conclusion.Scalings(p.Run) {
		if !slices.ContainsFunc(sc.Paths, func(p conclusion.Path) bool { return len(p.Cells) > 1 }) {
			continue
		}
		own := slices.DeleteFunc(slices.Clone(all), func(f record.Fit) bool { return f.Where != sc.Where })
		low, high := math.Inf(1), 0.0
		for _, path := range sc.Paths {
			low = min(low, path.Cells[0].Producers)
			high = max(high, path.Cells[len(path.Cells)-1].Producers)
		}
		p.plotScaling(&s, sc, own, low, high)
		if len(own) > 0 {
			p.residuals(&s, sc, own, low, high)
			s.Tables = append(s.Tables, fitTable(sc.Where, own))
		}
	}
	s.foldLoads()
	return s, nil
}

// plotScaling adds a chart with the throughput of every repetition and the fitted curves. The arguments low and high
// are the smallest and the largest number of producers.
func (p *page) plotScaling(s *section, sc conclusion.Scaling, fits []record.Fit, low, high float64) {
	plot := draw.Plot{Title: "Throughput by number of producers: " + sc.Where,
		Text: "Each mark is a valid repetition. Each curve is the fit for one path."}
	for _, path := range sc.Paths {
		marks := draw.Series{Name: path.Name, Hue: p.hue(path.Name), Dots: true}
		for _, c := range path.Cells {
			for _, v := range c.Each {
				if v > 0 {
					marks.Points = append(marks.Points, draw.Point{X: c.Producers, Y: v})
				}
			}
		}
		plot.Series = append(plot.Series, marks)
	}
	for _, f := range fits {
		line := draw.Series{Hue: p.hue(f.Path), Line: true}
		const steps = 40
		for k := range steps + 1 {
			n := low * math.Pow(high/low, float64(k)/steps)
			line.Points = append(line.Points, draw.Point{X: n, Y: f.Lambda * n / (1 + f.Sigma*(n-1) + f.Kappa*n*(n-1))})
		}
		plot.Series = append(plot.Series, line)
	}
	plot.X = draw.Powers("producers", low, high, 4)
	s.plot(&plot, "", nil, "records/s", draw.Log)
}

// residuals adds a chart of the deviations from the fitted curves. A pattern in the deviations shows that the model
// does not fit the produce path.
func (p *page) residuals(s *section, sc conclusion.Scaling, fits []record.Fit, low, high float64) {
	plot := draw.Plot{Title: "Residuals of the fits: " + sc.Where, Rules: []draw.Rule{{At: 0}},
		Text: "The percentage by which each repetition is above the fit, with the paths side by side. A pattern " +
			"instead of random scatter means that the model does not describe the path, however narrow its " +
			"intervals are."}
	plot.Data.Head = []string{"path", "producers", "% above the fit"}
	const apart = 1.07 // factor that separates the series horizontally on the logarithmic axis
	for i, f := range fits {
		marks := draw.Series{Name: f.Path, Hue: p.hue(f.Path), Dots: true}
		beside := math.Pow(apart, float64(i)-float64(len(fits)-1)/2)
		for _, r := range f.Residuals {
			marks.Points = append(marks.Points, draw.Point{X: beside * r.Producers, Y: 100 * r.Value})
			plot.Data.Rows = append(plot.Data.Rows,
				[]string{f.Path, draw.Short(r.Producers), fmt.Sprintf("%+.1f", 100*r.Value)})
		}
		plot.Series = append(plot.Series, marks)
	}
	plot.X = draw.Powers("producers", low, high, 4)
	s.plot(&plot, "", nil, "% above the fit", draw.Linear)
}

// fitTable tabulates the scalability model's parameters for one workload, with the difference between each produce path
// and the first.
func fitTable(where string, fits []record.Fit) draw.Table {
	first := fits[0].Path
	t := draw.Table{Title: fmt.Sprintf("Fits, %s: %.0f %% confidence intervals", where, 100*fits[0].Confidence),
		Head: []string{"path", "λ, records/s", "σ, %", "κ, millionths", "σ minus " + first + "'s",
			"κ minus " + first + "'s", "peak at", "worst residual"}}
	for _, f := range fits {
		row := []string{f.Path, draw.Short(f.Lambda), conclusion.Estimate(100, f.Sigma, f.SigmaRange),
			conclusion.Estimate(1e6, f.Kappa, f.KappaRange), "-", "-", "no peak found", ""}
		if f.Path != first {
			sigma, in := conclusion.Difference(f.Sigma, fits[0].Sigma, f.SigmaRange, fits[0].SigmaRange)
			row[4] = conclusion.Estimate(100, sigma, in)
			kappa, in := conclusion.Difference(f.Kappa, fits[0].Kappa, f.KappaRange, fits[0].KappaRange)
			row[5] = conclusion.Estimate(1e6, kappa, in)
		}
		if f.Peak > 0 {
			row[6] = draw.Short(f.Peak) + " producers"
		}
		worst := 0.0
		for _, r := range f.Residuals {
			if math.Abs(r.Value) > math.Abs(worst) {
				worst = r.Value
			}
		}
		row[7] = fmt.Sprintf("%+.0f %%", 100*worst)
		t.Rows = append(t.Rows, row)
	}
	return t
}

// latencyByThroughput plots p99 against throughput. If the configurations differ in the number of producers, it draws
// one line per produce path. Otherwise it plots the individual repetitions of each group of configurations.
func (p *page) latencyByThroughput() (section, error) {
	s := section{ID: "price", Title: "p99 vs. throughput"}
	for _, sc := range conclusion.Scalings(p.Run) {
		plot := draw.Plot{Title: "p99 vs. throughput: " + sc.Where,
			Text: "Medians, connected in order of the number of producers. A line that turns back or rises " +
				"vertically has passed its optimal load."}
		plot.Data.Head = []string{"path", "producers", "records/s", "p99, ms"}
		longest := 0
		for _, path := range sc.Paths {
			line := draw.Series{Name: path.Name, Hue: p.hue(path.Name), Line: true, Dots: true}
			for _, c := range path.Cells {
				addPoint(&plot, &line, draw.Short(c.Producers), c.Throughput(), c.P99)
			}
			longest = max(longest, len(line.Points))
			plot.Series = append(plot.Series, line)
		}
		if longest > 1 { // A line needs at least two points.
			s.plot(&plot, "records/s", draw.Log, "ms", draw.Log)
		}
	}
	if len(s.Figures) == 0 {
		p.plotRepetitions(&s)
	}
	s.foldLoads()
	return s, nil
}

// plotRepetitions adds a chart of p99 against throughput for each group of configurations, with one mark per
// repetition.
func (p *page) plotRepetitions(s *section) {
	for _, b := range blocksOf(p.Run, conclusion.ParamBlock) {
		plot := draw.Plot{Title: strings.TrimPrefix(b.Name+": p99 vs. throughput", ": "),
			Text: "Each mark is a valid repetition. Further right and lower is better."}
		plot.Data.Head = []string{"configuration", "repetition", "records/s", "p99, ms"}
		for i, arm := range b.Arms {
			line := draw.Series{Name: b.shortName(arm), Hue: p.armHue(arm, i), Dots: true}
			for _, rep := range arm.Repetitions {
				if rep.Status == record.OK {
					addPoint(&plot, &line, fmt.Sprint(rep.Number), rep.Values["throughput"],
						rep.Values["response_p99"]/1e6)
				}
			}
			if len(line.Points) > 0 {
				plot.Series = append(plot.Series, line)
			}
		}
		if len(plot.Series) > 1 {
			s.plot(&plot, "records/s", valueAxis, "ms", valueAxis)
		}
	}
}

// addPoint adds a point to the given line and a row to the plot's table, if both x and y were measured.
func addPoint(plot *draw.Plot, line *draw.Series, cell string, x, y float64) {
	if x > 0 && y > 0 {
		line.Points = append(line.Points, draw.Point{X: x, Y: y})
		plot.Data.Rows = append(plot.Data.Rows, []string{line.Name, cell, draw.Short(x), draw.Short(y)})
	}
}
