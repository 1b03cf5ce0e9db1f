package scoreboard

import (
	"errors"
	"fmt"
	"slices"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
	"dyno/bench/stats"
)

// board is a scoreboard whose parts ran on one commit and one kind of machine.
type board struct {
	first *record.Run // the result of the first part
	rows  []row       // in the order of figures
}

// row is a figure with its measurements.
type row struct {
	figure
	run         *record.Run
	unit        record.Unit
	dynoValues  []float64
	otherValues []float64
	ratios      []float64      // dyno's value divided by the rival's value, for each pair of repetitions
	target      *record.Target // nil if the experiment has no target for the figure
}

// readBoard reads the result of each part from its directory.
func readBoard(dirs map[string]string) (*board, error) {
	b := &board{}
	for _, p := range parts {
		if err := b.add(p, dirs[p.name]); err != nil {
			return nil, fmt.Errorf("part %s: %w", p.name, err)
		}
	}
	return b, nil
}

// add checks the result of a part, and adds its rows.
func (b *board) add(p part, dir string) error {
	run, err := record.Open(dir)
	if err != nil {
		return err
	}
	if b.first == nil {
		b.first = run
		b.rows = make([]row, len(figures))
	}
	if err := checkRun(run, b.first); err != nil {
		return err
	}
	for i, f := range figures {
		if f.part != p.name {
			continue
		}
		if b.rows[i], err = readRow(f, run); err != nil {
			return err
		}
	}
	return nil
}

// kafkaVersion returns "" if the run had no Kafka.
func kafkaVersion(run *record.Run) string {
	version, _ := run.Config[conclusion.VersionOf+"kafka"].(string)
	return version
}

// checkRun returns an error if a run may not stand beside the first run of the scoreboard.
func checkRun(run, first *record.Run) error {
	if run.Commit != first.Commit {
		return fmt.Errorf("it measured commit %.10s, and the first part measured %.10s", run.Commit.Hash,
			first.Commit.Hash)
	}
	if machineOf(run) != machineOf(first) {
		return fmt.Errorf("it ran on %+v, and the first part ran on %+v", machineOf(run), machineOf(first))
	}
	if version := kafkaVersion(run); version != "" && version != kafkaVersion(first) {
		return fmt.Errorf("it ran Kafka %s, and the first part ran Kafka %s", version, kafkaVersion(first))
	}
	for _, arm := range run.Arms {
		for _, rep := range arm.Repetitions {
			if rep.Status == record.Failed {
				return fmt.Errorf("%s violated a guarantee: %s", arm.Name, rep.Problem)
			}
		}
	}
	return nil
}

// machineOf returns the facts of a run's machine, without the limits that the run gave its disks.
func machineOf(run *record.Run) record.Facts {
	facts := run.Environment.Facts
	facts.Disk = ""
	return facts
}

func readRow(f figure, run *record.Run) (r row, err error) {
	r = row{figure: f, run: run}
	r.unit, _ = run.Unit(f.measure)
	r.dynoValues, err = valuesOf(run, f.dyno, f.measure)
	if err != nil {
		return r, err
	}
	i := slices.IndexFunc(run.Verdict.Targets, func(t record.Target) bool {
		return t.Arm == f.dyno && t.Measure == f.measure
	})
	if i >= 0 {
		r.target = &run.Verdict.Targets[i]
	}
	if f.other == "" {
		return r, nil
	}
	r.otherValues, err = valuesOf(run, f.other, f.measure)
	r.ratios = stats.Ratios(conclusion.Pairs(run.Arm(f.dyno), run.Arm(f.other), f.measure))
	return r, err
}

func valuesOf(run *record.Run, name, measure string) ([]float64, error) {
	arm := run.Arm(name)
	if arm == nil {
		return nil, fmt.Errorf("%s was not measured", name)
	}
	if values := arm.Values(measure); len(values) > 0 {
		return values, nil
	}
	text := fmt.Sprintf("%s has no valid measurement of %s", name, measure)
	for _, rep := range arm.Repetitions {
		if rep.Problem != "" {
			return nil, fmt.Errorf("%s: %s", text, rep.Problem)
		}
	}
	return nil, errors.New(text)
}

// advantage converts a ratio to the factor by which dyno is better than its rival.
func (r row) advantage(ratio float64) float64 {
	if r.unit.Better == "lower" {
		return 1 / ratio
	}
	return ratio
}

// losesToKafka reports whether Kafka is better in the median pair of repetitions.
func (r row) losesToKafka() bool {
	return r.rival == kafka && len(r.ratios) > 0 && r.advantage(stats.Median(r.ratios)) < 1
}
