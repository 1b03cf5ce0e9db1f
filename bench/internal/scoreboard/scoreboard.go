// Package scoreboard measures the figures that users choose a broker by, on one commit, and writes the pages that show
// them.
//
// Each part of the scoreboard is one run of `dyno experiment`, which writes its result below results/local/scoreboard.
// A part that has a result for the commit is not run again, and the experiment itself resumes an interrupted part. Once
// all parts are complete, their results replace results/scoreboard, from which the pages are generated.
package scoreboard

import (
	"context"
	"errors"
	"io"
	"os"

	"dyno/bench/record"
	"dyno/internal/sudo"
)

// Config configures a run of the scoreboard.
type Config struct {
	Dyno      string // the binary to measure; dyno-peers must be in the same directory
	Data      string // the directory for the brokers' temporary data; default beside the results
	Quick     bool   // a smoke test with tiny loads, which changes no page
	PagesOnly bool   // measure nothing, and write the pages again from the recorded results
	Out, Err  io.Writer
}

// Run measures the scoreboard and writes its pages. The working directory must be the root of a checkout.
func Run(ctx context.Context, cfg Config) error {
	if cfg.PagesOnly {
		return writePages(".")
	}
	if os.Geteuid() != 0 {
		return errors.New("limited disks and links need root: run make scoreboard, which calls sudo")
	}
	if os.Getenv("KAFKA_HOME") == "" {
		return errors.New("KAFKA_HOME is not set: set it to the directory of an Apache Kafka")
	}
	m := measurement{Config: cfg, root: ".", commit: record.SourceOf(cfg.Dyno)}
	m.experiment = m.runDyno
	err := m.run(ctx)
	return errors.Join(err, sudo.HandBack(workDir, recordedDir, resultsPage, readme))
}
