// Command scoreboard measures the figures that users choose a broker by. `make scoreboard` runs it.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"dyno/bench"
)

const usage = `Usage: KAFKA_HOME=DIR make scoreboard [ARGS=FLAG]

Measures one commit beside Apache Kafka and the floor, in less than two hours on an idle machine. It needs sudo, Java,
a clean checkout and 50 GB of disk. After an interruption, the same command resumes. It then writes results/scoreboard,
results/README.md and the table in README.md.

`

func main() {
	cfg := bench.ScoreboardConfig{Out: os.Stdout, Err: os.Stderr}
	flag.StringVar(&cfg.Dyno, "dyno", "bin/dyno", "the binary to measure; dyno-peers must be in the same directory")
	flag.StringVar(&cfg.Data, "data", "", "directory for the temporary data of the brokers (default results/local)")
	flag.BoolVar(&cfg.Quick, "quick", false, "smoke test: tiny loads, whose table is printed and not recorded")
	flag.BoolVar(&cfg.PagesOnly, "pages", false, "measure nothing, and write the pages again from results/scoreboard")
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := bench.Scoreboard(ctx, cfg)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "scoreboard:", err)
		os.Exit(1)
	}
}
