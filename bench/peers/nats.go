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

Starts three server processes on loopback with their data under --data, creates
--streams file-backed streams with three replicas, applies a load, and checks that
the streams hold every acknowledged message. Progress goes to standard error as one
JSON line per second. The result goes to standard output as one JSON object with
the fields of dyno.load/1. The servers and their data are removed on exit.

  dyno-peers nats --data DIR                                     saturate, fsync before each ack
  dyno-peers nats --data DIR --sync default                      saturate with the NATS default: no fsync before an ack
  dyno-peers nats --data DIR --closed-loop 64                    64 clients with one message in flight each
  dyno-peers nats --data DIR --rate 20000 --window 30s           fixed rate; latency counts from the scheduled send time
  dyno-peers nats --data DIR --verify read                       read every message back afterwards

  dyno-peers nats up --data DIR --sync POLICY                    run only the servers until stopped, like dyno up

Flags:
  --data DIR         new or empty directory on the disk to be measured (required)
  --sync POLICY      always, or default: in the background every 2 minutes (always)
  --streams N        number of streams, three replicas each (8)
  --size BYTES       message size; the content is incompressible (1024)
  --publishers N     pipelined clients, each with its own connection (one per stream)
  --pending N        maximum unacknowledged messages per publisher (2 MiB per stream: 2048 of 1 KiB)
  --closed-loop N    use N clients instead of publishers; each has a connection and one message in flight
  --rate N           total messages/s at a fixed rate; without it the publishers saturate the servers
  --connect WHERE    leader: connect to the stream's leader; spread: connect round-robin (leader)
  --warmup D         load before the timed window (2s)
  --window D         timed window (5s)
  --verify HOW       counts: check the streams' message counts; read: also read every message back (counts)
  --seed N           payload seed (1)
  --keep             leave the servers' data in DIR

Exit codes: 0 success, 1 violation, 64 usage, 69 could not run.
`

// natsFlags returns the flags of `dyno-peers nats`, which natsUsage documents. Package natspeer replaces zero values
// with defaults.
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
		v := g.Value.String()
		isZero := v == "0" || v == "0s" || v == ""
		if isZero && g.Name != "warmup" {
			err = fmt.Errorf("%w: --%s must be positive", loadgen.ErrUsage, g.Name)
		}
	})
	return cfg, err
}

// runNats runs `dyno-peers nats` and returns the exit code.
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

// natsUp runs `dyno-peers nats up`.
func natsUp(ctx context.Context, args []string, out io.Writer) error {
	var cfg natspeer.Config
	nodes := 0
	f := upFlags(&cfg.Dir, &nodes, &cfg.Port, 0)
	f.StringVar(&cfg.Sync, "sync", "", "")
	if err := parse(f, args); err != nil {
		return err
	}
	if nodes != 3 {
		return fmt.Errorf("%w: %d nodes: only 3 nodes are supported", loadgen.ErrUsage, nodes)
	}
	return natspeer.Up(ctx, cfg, out)
}
