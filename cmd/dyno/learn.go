package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/setting"
	"dyno/loadgen"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
)

const learnLong = `Sample existing topics, and write a workload file that reproduces their traffic: the rate over time, the
short bursts, the producers and the active groups, and each topic's sizes, keys, batches, partitions and configs.
The command only reads: it joins no group, commits no offset and creates no topic. The file holds no content of any
record. The output lists each way in which the workload differs from its source, and what was not measured.
An incomplete workload never replaces an existing file, and goes to a file with the suffix .partial instead.
Exit codes: 0 success, 64 usage error, 69 could not connect, or could learn nothing or only a part.`

const learnExamples = `  dyno learn --brokers prod:9092 --topic orders
  dyno load --brokers test:9092 --topic replay --create --workload traffic.yaml --rate 3x

  dyno learn --brokers prod:9092 --topic orders,payments --last 24h --out day.yaml
  dyno learn --brokers prod:9092 --topic '*' --out cluster.yaml
  dyno learn --command-config client.properties --topic orders --max-bytes 32MiB --read-rate 2MB/s`

// learnFlags holds the flags that do not map directly to a field of loadgen.Config or loadgen.LearnOptions.
type learnFlags struct {
	maxBytes, readRate string
	settings           settingFlags
	cluster            clusterFlags
}

// newLearnCommand returns `dyno learn`.
func newLearnCommand() *cobra.Command {
	var cfg loadgen.Config
	var opts loadgen.LearnOptions
	var fl learnFlags
	cmd := &cobra.Command{
		Use:     "learn --brokers host:port,… --topic NAME,…",
		Short:   "Sample existing topics, and write a workload that reproduces their traffic",
		Long:    learnLong,
		Example: learnExamples,
		Args:    noArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := fl.apply(cmd, &cfg, &opts); err != nil {
				return exitcode.Wrap(exitcode.Usage, err)
			}
			opts.Progress = learnProgress(cmd.ErrOrStderr())
			summary, err := loadgen.Learn(cmd.Context(), cfg, opts)
			fmt.Fprint(cmd.OutOrStdout(), summary)
			if errors.Is(err, loadgen.ErrUsage) {
				return exitcode.Wrap(exitcode.Usage, err)
			} else if err != nil {
				return exitcode.Wrap(exitcode.Unavailable, err)
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.SortFlags = false
	table := loadgen.Settings(&cfg).Select("brokers", "topic", "connect-timeout")
	table.Adapt("topic", "topics to learn from, separated by commas; also patterns such as 'orders-*'", "")
	table.Adapt("connect-timeout", "timeout for connecting (default 10s)", "")
	fl.settings = addSettings(f, append(table, &setting.Setting{Name: "last", Default: time.Hour.String(),
		Help: "period to learn; it ends with the newest record", Value: setting.Duration(&opts.Last),
		NoZero: setting.Flag}))
	f.StringVar(&opts.Out, "out", "traffic.yaml", "workload file to write")
	f.StringVar(&fl.maxBytes, "max-bytes", "256MiB", "limit on the bytes received from the cluster")
	f.StringVar(&fl.readRate, "read-rate", "20MB/s", "limit on the bytes received per second")
	fl.cluster.add(cmd)
	return cmd
}

func (fl *learnFlags) apply(cmd *cobra.Command, cfg *loadgen.Config, opts *loadgen.LearnOptions) error {
	var errs [2]error
	opts.MaxBytes, errs[0] = loadgen.ParseBytes("max-bytes", fl.maxBytes)
	opts.ReadRate, errs[1] = loadgen.ParseBytes("read-rate", strings.TrimSuffix(fl.readRate, "/s"))
	switch err := cmp.Or(errs[0], errs[1], fl.settings.apply(cmd)); {
	case err != nil:
		return err
	case opts.MaxBytes == 0 || opts.ReadRate == 0:
		return usageError("--max-bytes %s, --read-rate %s: want more than 0", fl.maxBytes, fl.readRate)
	case cfg.ConnectTimeout < 0:
		return usageError("--connect-timeout %v: want more than 0", cfg.ConnectTimeout)
	case opts.Out == "" || opts.Out == "-":
		return usageError("--out %q: name a file", opts.Out)
	}
	return fl.cluster.apply(&cfg.Brokers, &cfg.TLS, &cfg.SASL)
}

// learnProgress returns a callback that prints a line at most every 2 s. The time counts from its first call, so a
// short sample prints nothing.
func learnProgress(w io.Writer) func(done float64, received int64) {
	var last time.Time
	return func(done float64, received int64) {
		if last.IsZero() {
			last = time.Now()
		} else if time.Since(last) >= 2*time.Second {
			last = time.Now()
			fmt.Fprintf(w, "sampling: %.0f %%, %s received\n", 100*done, humanize.IBytes(uint64(received)))
		}
	}
}
