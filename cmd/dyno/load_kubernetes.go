package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/fleet"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// printManifest prints the manifest on standard output, and the instructions on standard error.
func (fl *agentFlags) printManifest(cmd *cobra.Command, cfg loadgen.Config) error {
	value := func(flag string) string { return cmd.Flag(flag).Value.String() }
	job := fleet.Job{Name: fl.name, Image: fl.image, Agents: fl.count, Timeout: fl.timeout,
		Out: cmp.Or(value("out"), "load-result"), Files: map[string]string{}}
	if file := value("workload"); file != "" {
		job.Files[file] = file
	}
	if samples := cfg.Workload.Samples; samples != nil {
		maps.Copy(job.Files, samples.Sources)
	}
	// Parsing the command line again yields each value as it was typed.
	err := cmd.Flags().ParseAll(os.Args[1:], func(f *pflag.Flag, value string) error {
		if f.Name != "out" && !strings.HasPrefix(f.Name, "agents") && !strings.HasPrefix(f.Name, "kubernetes") {
			job.Args = append(job.Args, "--"+f.Name+"="+value)
		}
		return nil
	})
	if err := cmp.Or(err, fl.validate(cfg), job.AddLogin(cfg.TLS, cfg.SASL, value("command-config")),
		job.AddLogin(cfg.Pipeline.TLS, cfg.Pipeline.SASL, value("read-command-config"))); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	manifest, steps, err := job.Render()
	if err != nil {
		return usageError("--kubernetes: %w", err)
	}
	if cmd.Flags().Changed("at") || cmd.Flags().Changed("undo") {
		steps += "\nThe commands of --at and --undo run in the coordinator's pod, whose image needs their programs."
	}
	if address := value("metrics"); address != "" && !strings.Contains(strings.TrimPrefix(address, ":"), ":") {
		steps += "\nThe metrics are served only within the pod. To scrape them, give --metrics 0.0.0.0:PORT."
	}
	fmt.Fprintln(cmd.ErrOrStderr(), steps)
	_, err = cmd.OutOrStdout().Write(manifest)
	return exitcode.Wrap(exitcode.Unavailable, err)
}
