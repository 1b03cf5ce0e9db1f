package scoreboard

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"dyno/bench/draw"
	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
	"dyno/internal/textfile"
)

// These paths are relative to the root of the checkout.
const (
	readme      = "README.md"
	resultsPage = "results/README.md"
	chartFile   = recordedDir + "/scoreboard.svg"
)

const (
	readmeHeading = "\n## Beside Apache Kafka\n"
	generated     = "<!-- generated from results/scoreboard: make scoreboard ARGS=--pages -->"
	columns       = 120
)

// busyMax is the busy share of the cores above which a latency includes waits for a core.
const busyMax = 0.8

// readmeClaim matches the figure in the README's first sentence, which is the range of the ratios of figures[0].
var readmeClaim = regexp.MustCompile(`\*\*[0-9.]+ to [0-9.]+ times `)

// writePages generates the pages from the recorded scoreboard.
func writePages(root string) error {
	pages, err := renderPages(root)
	if err != nil {
		return err
	}
	for name, text := range pages {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// renderPages returns the text of each generated file by its path.
func renderPages(root string) (map[string]string, error) {
	dirs := map[string]string{}
	for _, p := range parts {
		dirs[p.name] = filepath.Join(root, recordedDir, p.name)
	}
	b, err := readBoard(dirs)
	if err != nil {
		return nil, err
	}
	old, err := os.ReadFile(filepath.Join(root, readme))
	if err != nil {
		return nil, err
	}
	before, section, _ := strings.Cut(string(old), readmeHeading)
	_, after, found := strings.Cut(section, "\n## ")
	if !found {
		return nil, fmt.Errorf("%s has no section %q that is followed by another section", readme,
			strings.TrimSpace(readmeHeading))
	}
	claim := readmeClaim.FindString(before)
	if claim == "" {
		return nil, fmt.Errorf("the introduction of %s has no figure that matches %s", readme, readmeClaim)
	}
	ratios := b.rows[0].ratios
	measured := fmt.Sprintf("**%.1f to %.1f times ", slices.Min(ratios), slices.Max(ratios))
	before = strings.Replace(before, claim, measured, 1)
	return map[string]string{
		readme:      before + readmeHeading + b.readmeSection() + "\n## " + after,
		resultsPage: b.resultsPage(),
		chartFile:   string(b.chart()),
	}, nil
}

func paragraph(format string, args ...any) string {
	return "\n" + strings.Join(textfile.Wrap(fmt.Sprintf(format, args...), columns), "\n") + "\n"
}

// method says how to read the tables.
func (b *board) method() string {
	first := b.first
	return paragraph("Producers use acks=all. dyno syncs each record, and Kafka %v does not, which is its default. "+
		"**Bold** marks where dyno loses to Kafka. Brokers and clients share %d cores and one disk, so the figures do "+
		"not predict a cluster of separate machines.", kafkaVersion(first), first.Environment.Facts.Cores)
}

func (b *board) readmeSection() string {
	table := "\n| load and figure | dyno | Kafka | dyno / Kafka | runs |\n|---|---|---|---|---|\n"
	shown := map[string]bool{}
	for _, r := range b.rows {
		if r.headline {
			table += tableRow(r.boldIfLost(r.title), r.amount(r.dynoValues), r.amount(r.otherValues),
				r.boldIfLost(r.medianRatio()), r.runs())
			shown[r.part] = true
		}
	}
	table += "\n"
	for _, p := range parts {
		if shown[p.name] {
			item := textfile.Wrap(fmt.Sprintf("`%s`: %s", p.name, p.setting), columns-2)
			table += "- " + strings.Join(item, "\n  ") + "\n"
		}
	}
	more := paragraph("[The scoreboard](%s) has %d figures of the same commit, with their ranges, targets and "+
		"methods.", resultsPage, len(b.rows))
	return "\n" + generated + "\n" + b.method() + table + more
}

func (b *board) resultsPage() string {
	first := b.first
	facts := first.Environment.Facts
	page := "# Scoreboard\n\n" + generated + "\n"
	page += paragraph("These figures were measured on commit %.10s on %s, with %d cores of %s and %d GiB of memory.",
		first.Commit.Hash, first.Started.Format("2006-01-02"), facts.Cores, facts.CPU, (facts.MemoryMiB+512)/1024)
	page += b.method()
	page += "\n![How many times better dyno is than Kafka or the floor, for each figure](scoreboard/scoreboard.svg)\n"
	page += paragraph("A figure is the median of its runs, in which the systems alternate. A ratio is the median " +
		"over pairs of runs, so it can differ from the quotient of the columns. A target was set before its run. " +
		"It is judged by the median, even of a single run, and is unclear if a rate was not steady or left " +
		"replicas behind. A target against the floor is unclear unless all its runs agree.")
	page += "\n" + b.fullTable()
	page += "\n## The runs\n"
	page += paragraph("`make report DIR=results/scoreboard/NAME` draws the report of a run, with its settings and " +
		"its warnings. `make scoreboard` repeats all runs.")
	page += "\n| run | setting | `dyno experiment` |\n|---|---|---|\n"
	for _, p := range parts {
		link := fmt.Sprintf("[%s](scoreboard/%[1]s/%s)", p.name, record.RunFile)
		page += tableRow(link, p.setting, "`"+strings.Join(p.selection(false), " ")+"`")
	}
	return page + paragraph("The other directories here are runs on other commits. The pages of the "+
		"[experiments](../docs/experiments.md), their [scenarios](../docs/scenarios.md), "+
		"[disks](../docs/limited-disks.md) and [faults](../docs/faults.md) have their answers and missed targets. "+
		"Under heavy updates, [a compacted topic](../docs/scenarios.md#compaction) misses its p99 target by far. "+
		"[A single broker](../docs/compare-clusters.md), which waits for its syncs, has a higher p99 than Kafka.")
}

func (b *board) fullTable() string {
	table := "| area | load and figure | dyno | beside | ratio (range) | target | runs |\n" +
		"|---|---|---|---|---|---|---|\n"
	for _, r := range b.rows {
		other := ""
		if r.other != "" {
			other = fmt.Sprintf("%s: %s", r.rival, r.amount(r.otherValues))
		}
		table += tableRow(r.area, r.boldIfLost(r.title), r.amount(r.dynoValues), other,
			r.boldIfLost(r.medianRatio())+r.ratioRange(), r.verdict(), r.runs())
	}
	return table
}

func (b *board) chart() []byte {
	strip := draw.Strip{Title: "How many times better is dyno?",
		Text: "Each ring is one pair of runs, and the filled mark is their median. dyno loses to the left of the " +
			"dashed line. The floor is a lower bound, which dyno is not expected to beat."}
	for _, r := range b.rows {
		if len(r.ratios) == 0 {
			continue
		}
		line := draw.Row{Name: r.title, Wanted: 1, Mid: r.advantage(stats.Median(r.ratios))}
		for _, ratio := range r.ratios {
			line.Dots = append(line.Dots, r.advantage(ratio))
		}
		line.Low, line.High = slices.Min(line.Dots), slices.Max(line.Dots)
		line.Note = fmt.Sprintf("%sx %s", draw.Short(line.Mid), r.rival)
		if line.Mid < 1 {
			line.Hue = 1
		}
		strip.Rows = append(strip.Rows, line)
	}
	strip.Fit("times better", draw.Log)
	return strip.Document()
}

func tableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func (r row) boldIfLost(text string) string {
	if r.losesToKafka() {
		return "**" + text + "**"
	}
	return text
}

// runs says how often the figure was measured. For a time or a rate, it adds what makes the comparison less fair.
func (r row) runs() string {
	text := fmt.Sprintf("%d in `%s`", len(r.dynoValues), r.part)
	if r.other == "" {
		return text
	}
	if r.unit.Unit == "ns" {
		return text + busyCores("dyno", r.run.Arm(r.dyno)) + busyCores(string(r.rival), r.run.Arm(r.other))
	}
	if r.measure != rateMeasure {
		return text
	}
	text += unsteadyRuns("dyno", r.run.Arm(r.dyno)) + unsteadyRuns(string(r.rival), r.run.Arm(r.other))
	if share := r.copiesWritten(); share < 1 {
		text += fmt.Sprintf("; dyno's third replicas fell behind, so it wrote only %.0f %% of three copies", 100*share)
	}
	return text
}

// copiesWritten returns the share of all replicas' bytes that dyno wrote, or 1 if the run did not count them. dyno
// syncs what it stores, so fewer bytes mean fewer copies.
func (r row) copiesWritten() float64 {
	written := r.run.Arm(r.dyno).Values(writtenMeasure)
	if len(written) == 0 {
		return 1
	}
	return stats.Median(written)
}

// busyCores returns a warning that starts with a semicolon, or "" if the cores had idle time with a system.
func busyCores(system string, arm *record.Arm) string {
	shares := arm.Values(busyMeasure)
	if len(shares) == 0 {
		shares = arm.Values(conclusion.ValueUsed) // the floor's experiment has the share under this name
	}
	if len(shares) == 0 || stats.Median(shares) <= busyMax {
		return ""
	}
	return fmt.Sprintf("; the cores were %.0f %% busy with %s", 100*stats.Median(shares), system)
}

// unsteadyRuns returns a warning that starts with a semicolon, or "" if the rate was steady in all runs of a system.
func unsteadyRuns(system string, arm *record.Arm) string {
	unsteady := slices.DeleteFunc(arm.Values(conclusion.ValueSteady), func(steady float64) bool { return steady != 0 })
	if len(unsteady) == 0 {
		return ""
	}
	return fmt.Sprintf("; %s's rate was not steady in %d of them", system, len(unsteady))
}

func (r row) medianRatio() string {
	if len(r.ratios) == 0 {
		return ""
	}
	return draw.Short(stats.Median(r.ratios))
}

func (r row) ratioRange() string {
	if len(r.ratios) < 2 {
		return ""
	}
	return fmt.Sprintf(" (%s to %s)", draw.Short(slices.Min(r.ratios)), draw.Short(slices.Max(r.ratios)))
}

// verdict returns the figure's target and whether the run met it.
func (r row) verdict() string {
	if r.target == nil {
		return ""
	}
	want := strings.TrimSuffix(conclusion.TextOf(r.run, r.target).Want, " x")
	switch r.target.Result {
	case record.OK:
		if r.measure == rateMeasure && r.copiesWritten() < 1 {
			return want + ": unclear"
		}
		return want + ": met"
	case record.Failed:
		return want + ": **missed**"
	}
	return want + ": unclear"
}

// amount formats the median of the values with its unit.
func (r row) amount(values []float64) string {
	v := stats.Median(values)
	switch r.unit.Unit {
	case "ns":
		if v >= 1e9 {
			return draw.Short(v/1e9) + " s"
		}
		return draw.Short(v/1e6) + " ms"
	case "B":
		return draw.Short(v/(1<<20)) + " MiB"
	case "cpu-s/Mrecord":
		return draw.Short(v) + " µs"
	case "x", "B/replica-B":
		return draw.Short(v)
	}
	return draw.Short(v) + " " + r.unit.Unit
}
