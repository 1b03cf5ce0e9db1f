// Command scoreboard measures the figures that users choose a broker by, on one commit, and writes the pages that show
// them. `make scoreboard` runs it in the root of the checkout.
//
// Each part of the scoreboard is one run of `dyno experiment`, which writes its result below results/local/scoreboard.
// A part that has a result for the commit is not run again, and the experiment itself resumes an interrupted part. Once
// all parts are complete, their results replace results/scoreboard, from which the pages are generated.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"dyno/bench/record"
	"dyno/internal/sudo"
)

const usage = `Usage: KAFKA_HOME=DIR make scoreboard [ARGS=FLAG]

Measures one commit beside Apache Kafka and the floor, in less than two hours on an idle machine. It needs sudo, Java,
a clean checkout and 50 GB of disk. After an interruption, the same command resumes. It then writes results/scoreboard,
results/README.md and the table in README.md.

`

func main() {
	m := measurement{root: ".", out: os.Stdout}
	flag.StringVar(&m.dyno, "dyno", "bin/dyno", "the binary to measure; dyno-peers must be in the same directory")
	flag.StringVar(&m.data, "data", "", "directory for the temporary data of the brokers (default "+workDir+")")
	flag.BoolVar(&m.quick, "quick", false, "smoke test: tiny loads, whose table is printed and not recorded")
	pagesOnly := flag.Bool("pages", false, "measure nothing, and write the pages again from results/scoreboard")
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}

	var err error
	if *pagesOnly {
		err = writePages(m.root)
	} else {
		err = measureAndPublish(&m)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "scoreboard:", err)
		os.Exit(1)
	}
}

func measureAndPublish(m *measurement) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("limited disks and links need root: run make scoreboard, which calls sudo")
	}
	if os.Getenv("KAFKA_HOME") == "" {
		return errors.New("KAFKA_HOME is not set: set it to the directory of an Apache Kafka")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	defer func() { err = errors.Join(err, sudo.HandBack(workDir, recordedDir, resultsPage, readme)) }()
	m.commit = record.SourceOf(m.dyno)
	m.experiment = m.runDyno
	return m.run(ctx)
}
