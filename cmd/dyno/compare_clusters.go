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
	"dyno/cmd/internal/exitcode"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// clusterPairFlags holds the flags of `dyno compare` that compare two running clusters or two images.
type clusterPairFlags struct {
	cfg      bench.ClustersConfig
	a, b     clusterFlags
	settings settingFlags
	workload string
}

// clusterPairNames lists the flags that select a comparison of clusters.
var clusterPairNames = []string{"a", "b", "a-config", "b-config", "switch", "workload", "rate", "saturate", "topic",
	"partitions", "rf", "settle", "pause", "a-image", "b-image", "pod-template", "nodes", "share-machines"}

func (fl *clusterPairFlags) add(cmd *cobra.Command) {
	f, c := cmd.Flags(), &fl.cfg
	f.Lookup("window").Usage += "; a long run on clusters takes 5s"
	f.Lookup("warmup").Usage += "; for clusters, before each window (default 100ms to 1s)"
	f.StringSliceVar(&c.A.Brokers, "a", nil, "bootstrap brokers of cluster A, the reference, host:port,…")
	f.StringSliceVar(&c.B.Brokers, "b", nil, "bootstrap brokers of cluster B, the cluster to test")
	f.StringVar(&fl.a.config, "a-config", "", "client.properties file of cluster A, with brokers, TLS and SASL")
	f.StringVar(&fl.b.config, "b-config", "", "client.properties file of cluster B")
	f.StringVar(&c.Switch, "switch", "",
		"instead of --b: shell command that changes a setting of cluster A; dyno appends the word a or b")
	f.StringVar(&fl.workload, "workload", "",
		"YAML file with the workload, whose metrics then decide the verdict; see: dyno help workload")
	table := loadgen.Settings(&c.Load).Select("rate", "saturate", "topic", "partitions", "rf")
	table.Find("rate").Details += "; latency then decides the verdict"
	table.Find("saturate").Details = "; throughput then decides the verdict"
	table.Adapt("topic", "name of the topic to create (default dyno-compare-RANDOM)", "")
	table.Adapt("partitions", "number of partitions (default 8)", "")
	table.Adapt("rf", "replication factor (default 3, or the number of brokers if that is lower)", "")
	fl.settings = addSettings(f, table)
	f.DurationVar(&c.Settle, "settle", 0,
		"clusters: how long each cluster is loaded at most until it is steady; 0 skips that load (default 5m); "+
			"images: length of the warm-up after each start (default 3s)")
	f.DurationVar(&c.Pause, "pause", 0,
		"idle time before each run (default 35s if A and B share a remote machine, otherwise none)")
	f.StringVar(&c.Images.A, "a-image", "", "with --kubernetes: container image of broker A, the reference")
	f.StringVar(&c.Images.B, "b-image", "", "with --kubernetes: container image of broker B, the image to test")
	f.StringVar(&c.Images.Template, "pod-template", "",
		"YAML file with the Pod of one broker (default a pod for dyno)")
	f.IntVar(&c.Images.Nodes, "nodes", 3, "number of brokers of each image")
	f.BoolVar(&c.Images.ShareMachines, "share-machines", false,
		"let brokers and agents share machines, for a trial on a small cluster")
}

// apply completes fl.cfg from the flags, the login files and the workload.
func (fl *clusterPairFlags) apply(cmd *cobra.Command, agents *agentFlags) error {
	given, c := cmd.Flags().Changed, &fl.cfg
	if err := cmp.Or(noZeros(cmd, "rate", "partitions", "rf", "nodes"), fl.settings.apply(cmd),
		fl.applyImages(cmd, agents), fl.a.apply(&c.A.Brokers, &c.A.TLS, &c.A.SASL),
		fl.b.apply(&c.B.Brokers, &c.B.TLS, &c.B.SASL)); err != nil {
		return err
	}
	saturates := fl.settings.isOn("saturate")
	fl.a.noteUnused(cmd)
	fl.b.noteUnused(cmd)
	c.Command = repeatCommand(cmd)
	for name, d := range map[string]*time.Duration{"settle": &c.Settle, "pause": &c.Pause} {
		if given(name) && *d == 0 {
			*d = -1 // none, rather than the default
		}
	}
	switch {
	case given("rate") && saturates:
		return usageError("want only one of --rate and --saturate")
	case fl.workload == "" && !given("rate") && !saturates:
		const choices = "give --rate, --saturate, or a --workload with a rate"
		if c.Images.A != "" {
			return usageError("say how hard to load the images: " + choices)
		}
		return usageError("the clusters may be live, so say how hard to load them: " + choices)
	}
	c.Load.Create = true // the workload's partitions and topic configs apply only to new topics
	err := fl.settings.readWorkload(cmd, fl.workload, &c.Load, func(flag string) bool {
		if flag == "saturate" {
			return saturates
		}
		applies := slices.Contains([]string{"rate", "partitions", "agents", "agents-ssh"}, flag)
		return applies && given(flag)
	})
	if err == nil && saturates && fl.workloadHasCurve() {
		printWorkloadNotes(cmd, fl.workload, []string{"the rate curve is ignored, because --saturate sets the pace"})
	}
	return err
}

// workloadHasCurve reports whether a workload file was given that sets a rate curve.
func (fl *clusterPairFlags) workloadHasCurve() bool {
	if fl.workload == "" {
		return false
	}
	var own loadgen.Config
	return loadgen.ApplyWorkloadFile(fl.workload, &own, nil) == nil && own.Profile.Curve != nil
}

// applyImages checks the flags of a comparison of images.
func (fl *clusterPairFlags) applyImages(cmd *cobra.Command, agents *agentFlags) error {
	given, images := cmd.Flags().Changed, &fl.cfg.Images
	if !given("a-image") && !given("b-image") {
		for _, name := range []string{"pod-template", "nodes", "share-machines"} {
			if given(name) {
				return usageError("--%s has no effect without --a-image and --b-image", name)
			}
		}
		return nil
	}
	images.Timeout = agents.timeout
	switch {
	case images.A == "" || images.B == "":
		return usageError("want both --a-image and --b-image")
	case !agents.kubernetes && !agents.pack:
		return usageError("images are compared on Kubernetes: add --agents N --kubernetes")
	case given("a-config") || given("b-config") || given("record"):
		return usageError("--a-config, --b-config and --record do not apply to images")
	case given("pod-template") && images.Template == "":
		return usageError("--pod-template is empty: name a file")
	case fl.cfg.Load.RF > images.Nodes:
		return usageError("--rf %d needs as many brokers, but --nodes is %d", fl.cfg.Load.RF, images.Nodes)
	case given("kubernetes-image") || !agents.kubernetes:
	case images.Template != "":
		return usageError("with --pod-template, name an image that contains dyno with --kubernetes-image")
	default:
		agents.image = images.B
	}
	return nil
}

// printManifest prints the manifest that runs the comparison on Kubernetes.
func (fl *clusterPairFlags) printManifest(cmd *cobra.Command, compare *compareFlags) error {
	compare.opt.Agents.Count, compare.opt.CheckOnly = compare.agents.count, true
	if err := compareCommits(cmd, compare); err != nil {
		return err
	}
	c := &fl.cfg
	job := compare.agents.job(cmd, c.Load.Workload.Samples)
	job.DeploysBrokers, job.ShareMachines = c.Images.A != "", c.Images.ShareMachines
	if file := c.Images.Template; file != "" {
		job.Files[file] = file
		job.PodTemplate = file
	}
	if err := cmp.Or(job.AddLogin(c.A.TLS, c.A.SASL, fl.a.config),
		job.AddLogin(c.B.TLS, c.B.SASL, fl.b.config)); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	return printManifest(cmd, job)
}

var plainWord = regexp.MustCompile(`^[\w+,.:-]+$`)

// repeatCommand returns the command line for a result. It replaces the switch command and all values that a shell
// would interpret with placeholders, and omits directories, because they can contain paths and secrets.
func repeatCommand(cmd *cobra.Command) string {
	line, omitted := cmd.CommandPath(), []string{"results", "data", "record", "seed"}
	if cmd.Flags().Changed("pack") { // the manifest has added these flags
		line += " --kubernetes"
		omitted = append(omitted, "pack", "agents-key", "agents-listen", "plain-progress")
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value := filepath.Base(strings.Trim(f.Value.String(), "[]"))
		if f.Name == "rate" { // 5MB/s is not a path, and 5MB means the same rate
			value = strings.TrimSuffix(f.Value.String(), "/s")
		}
		if f.Name == "switch" || f.Name == "agents-key" || !plainWord.MatchString(strings.ReplaceAll(value, "@", "")) {
			value = strings.ToUpper(f.Name)
		}
		if strings.HasSuffix(f.Name, "-image") && value != strings.ToUpper(f.Name) {
			value = f.Value.String() // not a path
		}
		if !slices.Contains(omitted, f.Name) {
			line += strings.TrimSuffix(" --"+f.Name+"="+value, "=true")
		}
	})
	return line
}
