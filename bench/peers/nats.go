package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"time"

	"dyno/bench/peers/natspeer"
	"dyno/loadgen"
)

const natsUsage = `dyno-peers nats: measure NATS JetStream with three replicas

Starts three servers on loopback, each a process of its own with its data below
--data, makes --streams streams with three replicas in files, loads them, and
checks that they hold what was acknowledged. Progress goes to standard error, a
JSON line a second; the result to standard output, one JSON object with the names
of dyno.load/1. Everything started and made is gone when it returns.

  dyno-peers nats --data DIR                                     saturate, fsync before each answer
  dyno-peers nats --data DIR --sync default                      saturate, as shipped: no fsync before an answer
  dyno-peers nats --data DIR --closed-loop 64                    64 clients with one message in flight each
  dyno-peers nats --data DIR --rate 20000 --window 30s           on a schedule, response from the intended start
  dyno-peers nats --data DIR --verify read                       read every message back afterwards

  dyno-peers nats up --data DIR --sync POLICY                    the servers alone, until told to end: see ` + "`dyno-peers kafka`" + `

Flags:
  --data DIR         new or empty directory on the disk to be measured (required)
  --sync POLICY      always, or default: in the background every 2 minutes (always)
  --streams N        streams, three replicas each (8)
  --size BYTES       of a message; its content does not compress (1024)
  --publishers N     pipelined clients, a connection each (one per stream)
  --pending N        most unanswered messages per publisher (2 MiB of them per stream: 2048 of 1 KiB)
  --closed-loop N    instead: clients with a connection and one message in flight each
  --rate N           messages/s of all publishers on a schedule; without it they saturate
  --connect WHERE    leader: to the leader of a client's stream; spread: to the servers in turn (leader)
  --warmup D         load before the timed window (2s)
  --window D         timed window (5s)
  --verify HOW       counts: what the streams hold; read: counts, and read every message back (counts)
  --seed N           of the payload (1)
  --keep             leave the servers' data in DIR

Exit codes: 0 good, 1 violation, 64 usage, 69 could not run.
`

// natsFlags are the flags of `dyno-peers nats`, natsUsage tells of them. What is 0 gets its
// default from natspeer.
func natsFlags(cfg *natspeer.Config) *flag.FlagSet {
	f := flag.NewFlagSet("nats", flag.ContinueOnError)
	f.StringVar(&cfg.Dir, "data", "", "")
	f.StringVar(&cfg.Sync, "sync", "", "")
	f.IntVar(&cfg.Streams, "streams", 0, "")
	f.IntVar(&cfg.SizeBytes, "size", 0, "")
	f.IntVar(&cfg.Publishers, "publishers", 0, "")
	f.IntVar(&cfg.Pending, "pending", 0, "")
	f.IntVar(&cfg.ClosedLoop, "closed-loop", 0, "")
	f.Float64Var(&cfg.Rate, "rate", 0, "")
	f.StringVar(&cfg.Connect, "connect", "", "")
	f.DurationVar(&cfg.Warmup, "warmup", 2*time.Second, "")
	f.DurationVar(&cfg.Window, "window", 0, "")
	f.StringVar(&cfg.Verify, "verify", "", "")
	f.Uint64Var(&cfg.Seed, "seed", 0, "")
	f.BoolVar(&cfg.Keep, "keep", false, "")
	return f
}

// parseNats reads the arguments of `dyno-peers nats`. Errors: flag.ErrHelp,
// loadgen.ErrUsage.
func parseNats(args []string) (cfg natspeer.Config, err error) {
	f := natsFlags(&cfg)
	if err := parse(f, args); err != nil {
		return cfg, err
	}
	f.Visit(func(g *flag.Flag) {
		if v := g.Value.String(); g.Name != "warmup" && (v == "0" || v == "0s" || v == "") {
			err = fmt.Errorf("%w: --%s wants a positive value", loadgen.ErrUsage, g.Name)
		}
	})
	return cfg, err
}

// runNats is `dyno-peers nats`; it returns the exit code.
func runNats(ctx context.Context, args []string, out, diagnostics io.Writer) int {
	if len(args) > 0 && args[0] == "up" {
		return exitCode("nats", natsUsage, natsUp(ctx, args[1:], out), out, diagnostics)
	}
	var res natspeer.Result
	cfg, err := parseNats(args)
	if err == nil {
		cfg.Progress, _ = loadgen.NewProgress(diagnostics, false)
		if res, err = natspeer.Run(ctx, cfg); err == nil {
			err = json.NewEncoder(out).Encode(res)
		}
	}
	if err == nil && res.Violation != "" {
		fmt.Fprintln(diagnostics, "dyno-peers nats: violation:", res.Violation)
		return 1
	}
	return exitCode("nats", natsUsage, err, out, diagnostics)
}

// natsUp is `dyno-peers nats up`.
func natsUp(ctx context.Context, args []string, out io.Writer) error {
	var cfg natspeer.Config
	nodes := 0
	f := upFlags(&cfg.Dir, &nodes, &cfg.Port, 0)
	f.StringVar(&cfg.Sync, "sync", "", "")
	if err := parse(f, args); err != nil {
		return err
	}
	if nodes != 3 {
		return fmt.Errorf("%w: %d nodes: there are always 3", loadgen.ErrUsage, nodes)
	}
	return natspeer.Up(ctx, cfg, out)
}
