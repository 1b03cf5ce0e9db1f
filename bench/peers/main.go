package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"

	"dyno/bench/cell"
	"dyno/bench/peers/kafkapeer"
	"dyno/bench/peers/natspeer"
	"dyno/bench/raftcell"
	"dyno/loadgen"
)

// systems lists the third-party log implementations that this program can benchmark.
var systems = map[string]cell.System{"etcd-wal": etcdWAL, "raft-wal": raftWAL}

// modules maps each third-party system to its Go module, for the versions command.
var modules = map[string]string{"etcd-wal": "go.etcd.io/etcd/server/v3", "raft-wal": "github.com/hashicorp/raft-wal",
	"nats": "github.com/nats-io/nats-server/v2", "nats-client": "github.com/nats-io/nats.go",
	"raft": "go.etcd.io/raft/v3"}

func main() { os.Exit(run()) }

func run() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	var err error
	switch {
	case len(os.Args) == 2 && os.Args[1] == "versions":
		err = printVersions()
	case len(os.Args) == 2 && os.Args[1] == "child":
		err = serve(ctx)
	case len(os.Args) == 2 && os.Args[1] == natspeer.ServerArg:
		// If the parent has died, writing a warning must not kill the server before it has cleaned up.
		signal.Ignore(syscall.SIGPIPE)
		err = natspeer.ServeNode(ctx, os.Stdin)
	case len(os.Args) >= 2 && os.Args[1] == "nats":
		return runNats(ctx, os.Args[2:], os.Stdout, os.Stderr)
	case len(os.Args) >= 2 && os.Args[1] == "kafka":
		return runKafka(ctx, os.Args[2:], os.Stdout, os.Stderr)
	default:
		fmt.Fprintln(os.Stderr, "dyno-peers is normally run by dyno, as in `dyno experiment replication`; to use it "+
			"directly, try `dyno-peers versions` or `dyno-peers nats --help`")
		return 64
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "dyno-peers:", err)
		return 69
	}
	return 0
}

func serve(ctx context.Context) error {
	in, err := cell.Stdin()
	if err != nil {
		return err
	}
	return cell.Serve(ctx, in, os.Stdout,
		map[string]cell.Work{"append": cell.Appending(systems), "load": cell.Load(natspeer.Attach),
			raftcell.Work: raftcell.Measure})
}

func printVersions() error {
	versions := map[string]string{}
	for name, module := range modules {
		versions[name] = raftcell.Version(module)
	}
	if v, err := kafkapeer.Version(os.Getenv(kafkaHome)); err == nil {
		versions["kafka"] = v
	}
	return json.NewEncoder(os.Stdout).Encode(versions)
}

// upFlags returns the flags that `nats up` and `kafka up` share with `dyno up`.
func upFlags(dir *string, nodes, port *int, usualPort int) *flag.FlagSet {
	f := flag.NewFlagSet("up", flag.ContinueOnError)
	f.StringVar(dir, "data", "", "")
	f.IntVar(nodes, "nodes", 3, "")
	f.IntVar(port, "kafka-port", usualPort, "")
	f.Bool("json", true, "")
	return f
}

// parse parses flags and rejects positional arguments. Errors: flag.ErrHelp, ErrUsage.
func parse(f *flag.FlagSet, args []string) error {
	f.SetOutput(io.Discard)
	err := f.Parse(args)
	if err == nil && f.NArg() > 0 {
		err = fmt.Errorf("unexpected argument %q", f.Arg(0))
	}
	if err == nil || errors.Is(err, flag.ErrHelp) {
		return err
	}
	return fmt.Errorf("%w: %v; try --help", loadgen.ErrUsage, err)
}

// exitCode prints the usage text or the error, as appropriate, and returns the exit code for err.
func exitCode(name, usage string, err error, out, diagnostics io.Writer) int {
	switch {
	case err == nil:
		return 0
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(out, usage)
		return 0
	}
	fmt.Fprintf(diagnostics, "dyno-peers %s: %v\n", name, err)
	if errors.Is(err, loadgen.ErrUsage) {
		return 64
	}
	return 69
}
