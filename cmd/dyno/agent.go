package main

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"net"
	"os"
	"time"

	"dyno/bench/record"
	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/fleet"
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// joinTimeout is how long the coordinator and the agents wait for each other by default. A pod may first have to be
// scheduled, pull its image and appear in DNS.
const joinTimeout = 5 * time.Minute

// newAgentCommand returns `dyno agent`.
func newAgentCommand() *cobra.Command {
	var a fleet.Agent
	var key string
	var stdio bool
	cmd := &cobra.Command{
		Use:   "agent --coordinator host:port --key FILE",
		Short: "Send a share of the load of `dyno load --agents N` from this machine",
		Long: `Connect to the coordinator, which is "dyno load --agents N", run a share of its load, and exit. The
coordinator can also be "dyno compare" or "dyno maxrate", whose agents stay for all of its runs. The
coordinator supplies all settings and credentials, and writes the result. Both need the same key and the
same version of dyno. Exit codes: 0 the runs ended, 64 usage error, 69 the agent was refused, was
interrupted or had no coordinator.`,
		Example: `  openssl rand -hex 32 > agents.key   # once; copy the file to every machine
  dyno load --brokers a:9092 --rate 100000 --agents 2 --agents-listen :9492 --agents-key agents.key
  dyno agent --coordinator lab-1:9492 --key agents.key   # on each of two machines`,
		Args: noArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			a.Build = buildID()
			if stdio {
				return exitcode.Wrap(exitcode.Unavailable, a.ServeStdio(cmd.Context()))
			}
			if _, _, err := net.SplitHostPort(a.Coordinator); err != nil {
				return usageError("want --coordinator host:port, such as lab-1:%d", fleet.Port)
			}
			if a.Timeout <= 0 {
				return usageError("--timeout %v: want more than 0", a.Timeout)
			}
			if a.Key, err = fleet.ReadKey(key); err != nil {
				return usageError("--key: %w", err)
			}
			host, _ := os.Hostname() // CheckName rejects an empty name
			a.Name = cmp.Or(a.Name, host)
			if err := fleet.CheckName(a.Name); err != nil {
				return usageError("--name: %w", err)
			}
			report, done := loadgen.NewProgress(cmd.ErrOrStderr(), stderrIsTerminal())
			defer done()
			a.Log, a.Progress = log.New(cmd.ErrOrStderr(), "", 0), report
			return exitcode.Wrap(exitcode.Unavailable, a.Join(cmd.Context()))
		},
	}
	f := cmd.Flags()
	f.StringVar(&a.Coordinator, "coordinator", "", "address of the coordinator, host:port")
	f.StringVar(&key, "key", "", "file with the shared key, or env:NAME")
	f.StringVar(&a.Name, "name", "", "name of this agent in the result (default: the host name)")
	f.DurationVar(&a.Timeout, "timeout", joinTimeout, "how long to retry until the coordinator answers")
	f.BoolVar(&stdio, "stdio", false, "serve the coordinator that started this process")
	f.Lookup("stdio").Hidden = true
	return cmd
}

// buildID identifies the source of this program. The ID of a clean commit is the same on all platforms. Any other build
// is identified by the checksum of its executable.
func buildID() string {
	commit := record.Source()
	id := commit.Hash[:min(len(commit.Hash), hashDigits)]
	if commit.Exact() {
		return id
	}
	sum := crc32.NewIEEE()
	path, _ := os.Executable() // if the executable is unreadable, only the commit is compared
	if f, err := os.Open(path); err == nil {
		defer f.Close()
		_, _ = io.Copy(sum, f)
	}
	return fmt.Sprintf("%s+%08x", id, sum.Sum32())
}
