// Command stress runs the tests of Go packages repeatedly while busy loops load the CPU. It finds tests that fail by
// chance or on a loaded machine. `make stress` runs it.
//
// It compiles each test binary once and runs the packages in turn, one at a time. The output of each failed run is kept
// in a file. The exit code is 0 if every run passed, 1 if a run failed, 2 if the tests could not be run, and 130 after
// an interrupt without a failure.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"regexp"
	"runtime"
	"sync"
	"syscall"
	"time"
)

const usage = `Usage: stress [flags] PACKAGE...

Repeats the tests of the packages while busy loops load the CPU, and counts the failures of each test.

Examples:
  make stress TIME=1h
  make stress TIME=5m PKGS=./engine/multiraft RUN='TestQuiet$' BUSY=4

Flags:
`

type options struct {
	duration time.Duration
	run      string
	busy     int
	out      string
	patterns []string
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	code := run(ctx, os.Args[1:], os.Stdout)
	stop()
	os.Exit(code)
}

// run executes the command and returns its exit code.
func run(ctx context.Context, args []string, w io.Writer) int {
	o, err := parse(args, w)
	if errors.Is(err, flag.ErrHelp) {
		return 0
	}
	r := &runner{options: o, w: w}
	if err == nil {
		stop := spin(o.busy)
		err = r.repeat(ctx)
		stop()
		r.summarize()
	}
	switch {
	case err != nil && ctx.Err() == nil:
		fmt.Fprintln(w, "stress:", err)
		return 2
	case r.failed > 0:
		return 1
	case ctx.Err() != nil:
		return 130
	}
	return 0
}

func parse(args []string, w io.Writer) (o options, err error) {
	flags := flag.NewFlagSet("stress", flag.ContinueOnError)
	flags.SetOutput(w)
	flags.Usage = func() {
		fmt.Fprint(w, usage)
		flags.PrintDefaults()
	}
	flags.DurationVar(&o.duration, "time", 10*time.Minute, "how long to keep starting test runs (TIME)")
	flags.StringVar(&o.run, "run", "", "run only the tests that match this regular expression (RUN)")
	flags.IntVar(&o.busy, "busy", runtime.NumCPU(), "the number of busy loops (BUSY)")
	flags.StringVar(&o.out, "out", "bin/stress-failures", "the directory for the output of failed runs")
	if err := flags.Parse(args); err != nil {
		return o, err
	}
	o.patterns = flags.Args()
	if _, err := regexp.Compile(o.run); err != nil {
		return o, fmt.Errorf("-run: %w", err)
	}
	switch {
	case o.duration <= 0:
		return o, fmt.Errorf("-time is %v: it must be positive", o.duration)
	case o.busy < 0:
		return o, fmt.Errorf("-busy is %d: it must not be negative", o.busy)
	case len(o.patterns) == 0:
		return o, errors.New("name at least one package, such as ./engine")
	}
	return o, nil
}

// spin keeps n threads busy until the returned stop function is called. It uses threads rather than processes, because
// child processes could outlive the command.
func spin(n int) (stop func()) {
	procs := runtime.GOMAXPROCS(n + 1)
	ctx, cancel := context.WithCancel(context.Background())
	var loops sync.WaitGroup
	for range n {
		loops.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	return func() {
		cancel()
		loops.Wait()
		runtime.GOMAXPROCS(procs)
	}
}
