//go:build linux

package main

import (
	"cmp"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"dyno/bench"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// clusterPairFlags holds the flags of `dyno compare` that compare two running clusters.
type clusterPairFlags struct {
	cfg      bench.ClustersConfig
	a, b     clusterFlags
	saturate bool
	workload string
}

// clusterPairNames lists the flags that select a comparison of clusters.
var clusterPairNames = []string{"a", "b", "a-config", "b-config", "switch", "workload", "rate", "saturate", "topic",
	"partitions", "rf", "settle", "pause"}

func (fl *clusterPairFlags) add(cmd *cobra.Command) {
	f, c := cmd.Flags(), &fl.cfg
	f.StringSliceVar(&c.A.Brokers, "a", nil, "bootstrap brokers of cluster A, the reference, host:port,…")
	f.StringSliceVar(&c.B.Brokers, "b", nil, "bootstrap brokers of cluster B, the cluster to test")
	f.StringVar(&fl.a.config, "a-config", "", "client.properties file of cluster A, with brokers, TLS and SASL")
	f.StringVar(&fl.b.config, "b-config", "", "client.properties file of cluster B")
	f.StringVar(&c.Switch, "switch", "",
		"instead of --b: shell command that changes a setting of cluster A; dyno appends the word a or b")
	f.StringVar(&fl.workload, "workload", "", "YAML file with the workload, as for dyno load; also with --base")
	f.Var(&unitFlag{"0", "float64"}, "rate",
		"`rate` such as 10k, 5MB/s, or 3x the workload's rate; latency then decides the verdict; also with --base")
	f.BoolVar(&fl.saturate, "saturate", false,
		"clusters: send as fast as each cluster accepts; throughput then decides the verdict")
	f.StringVar(&c.Load.Topic, "topic", "", "clusters: name of the topic to create (default dyno-compare-RANDOM)")
	f.IntVar(&c.Load.Partitions, "partitions", 0, "clusters: number of partitions (default 8)")
	f.IntVar(&c.Load.RF, "rf", 0, "clusters: replication factor (default 3, or the number of brokers if that is lower)")
	f.DurationVar(&c.Settle, "settle", 0,
		"clusters: how long each cluster is loaded at most until it is steady; 0 skips that load (default 5m)")
	f.DurationVar(&c.Pause, "pause", 0,
		"clusters: idle time before each run (default 35s if A and B share a remote machine, otherwise none)")
}

// apply completes fl.cfg from the flags, the login files and the workload.
func (fl *clusterPairFlags) apply(cmd *cobra.Command) error {
	given, c := cmd.Flags().Changed, &fl.cfg
	if err := cmp.Or(noZeros(cmd, "rate", "partitions", "rf"), fl.a.apply(&c.A.Brokers, &c.A.TLS, &c.A.SASL),
		fl.b.apply(&c.B.Brokers, &c.B.TLS, &c.B.SASL)); err != nil {
		return err
	}
	fl.a.noteUnused(cmd)
	fl.b.noteUnused(cmd)
	c.Command = repeatCommand(cmd)
	for name, d := range map[string]*time.Duration{"settle": &c.Settle, "pause": &c.Pause} {
		if given(name) && *d == 0 {
			*d = -1 // none, rather than the default
		}
	}
	switch {
	case given("rate") && fl.saturate:
		return usageError("want only one of --rate and --saturate")
	case fl.workload == "" && !given("rate") && !fl.saturate:
		return usageError("the clusters may be live, so say how hard to load them: give --rate, --saturate, " +
			"or a --workload with a rate")
	}
	c.Load.Create = true // the workload's partitions and topic configs apply only to new topics
	err := readShapes(cmd, fl.workload, &c.Load, func(flag string) bool {
		return flag == "saturate" && fl.saturate || (flag == "rate" || flag == "partitions") && given(flag)
	})
	if own := (loadgen.Config{}); err == nil && fl.saturate && fl.workload != "" &&
		loadgen.ApplyWorkloadFile(fl.workload, &own, nil) == nil && own.Profile.Curve != nil {
		printWorkloadNotes(cmd, fl.workload, []string{"the rate curve is ignored, because --saturate sets the pace"})
	}
	return err
}

var plainWord = regexp.MustCompile(`^[\w+,.:-]+$`)

// repeatCommand returns the command line for a result. It replaces the switch command and all values that a shell
// would interpret with placeholders, and omits directories, because they can contain paths and secrets.
func repeatCommand(cmd *cobra.Command) string {
	line := cmd.CommandPath()
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value := filepath.Base(strings.Trim(f.Value.String(), "[]"))
		if f.Name == "rate" { // 5MB/s is not a path, and 5MB means the same rate
			value = strings.TrimSuffix(f.Value.String(), "/s")
		}
		if f.Name == "switch" || !plainWord.MatchString(value) {
			value = strings.ToUpper(f.Name)
		}
		if !slices.Contains([]string{"results", "data", "record", "seed"}, f.Name) {
			line += strings.TrimSuffix(" --"+f.Name+"="+value, "=true")
		}
	})
	return line
}
