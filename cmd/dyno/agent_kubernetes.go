package main

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/fleet"
	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// job returns the Job that runs the command on Kubernetes, with its workload file and the samples, which may be nil.
func (fl *agentFlags) job(cmd *cobra.Command, samples *loadgen.Samples) *fleet.Job {
	job := &fleet.Job{Name: fl.name, Image: fl.image, Command: cmd.Name(), Account: fl.account, Agents: fl.count,
		Timeout: fl.timeout, Limits: fl.limits, Files: map[string]string{},
		Out: cmp.Or(flagValue(cmd, "out"), cmd.Name()+"-result")}
	if file := flagValue(cmd, "workload"); file != "" {
		job.Files[file] = file
	}
	if samples != nil {
		maps.Copy(job.Files, samples.Sources)
	}
	return job
}

// printLoadManifest prints the manifest that runs a load on Kubernetes.
func (fl *agentFlags) printLoadManifest(cmd *cobra.Command, cfg loadgen.Config) error {
	job := fl.job(cmd, cfg.Workload.Samples)
	if err := cmp.Or(fl.validate(cfg), job.AddLogin(cfg.TLS, cfg.SASL, flagValue(cmd, "command-config")),
		job.AddLogin(cfg.Pipeline.TLS, cfg.Pipeline.SASL, flagValue(cmd, "read-command-config"))); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	return printManifest(cmd, job)
}

// printManifest prints the manifest on standard output, and the instructions on standard error.
func printManifest(cmd *cobra.Command, job *fleet.Job) error {
	given := cmd.Flags().Changed
	if given("record") {
		return usageError("--record cannot be used with --kubernetes, because the result is written in a pod")
	}
	if given("driver") || given(propertiesFlag) {
		return usageError("--driver and --%s can hold secrets, which a manifest must not: give their settings as "+
			"flags or in a workload", propertiesFlag)
	}
	// Parsing the command line again yields each value as it was typed.
	if err := cmd.Flags().ParseAll(os.Args[1:], func(f *pflag.Flag, value string) (err error) {
		if f.Name == "metrics" {
			value, job.MetricsPort, err = podMetrics(value)
		}
		if !slices.Contains([]string{"out", "results", "data"}, f.Name) && !strings.HasPrefix(f.Name, "agents") &&
			!strings.HasPrefix(f.Name, "kubernetes") {
			job.Args = append(job.Args, "--"+f.Name+"="+value)
		}
		return err
	}); err != nil {
		return exitcode.Wrap(exitcode.Usage, err)
	}
	manifest, steps, err := job.Render()
	if err != nil {
		return usageError("--kubernetes: %w", err)
	}
	if given("at") || given("undo") || given("switch") {
		steps += "\nYour commands run in the coordinator's pod, whose image needs their programs. " +
			"For kubectl, also give --kubernetes-account."
	}
	fmt.Fprintln(cmd.ErrOrStderr(), steps)
	_, err = cmd.OutOrStdout().Write(manifest)
	return exitcode.Wrap(exitcode.Unavailable, err)
}

// podMetrics returns the value of --metrics for a pod, and its port. A port alone means the loopback interface, which
// no scraper could reach in a pod.
func podMetrics(address string) (_ string, port int, err error) {
	host, text := "0.0.0.0", strings.TrimPrefix(address, ":")
	if strings.Contains(text, ":") {
		host, text, _ = net.SplitHostPort(address) // an invalid address has no port
	}
	port, err = strconv.Atoi(text)
	usable := port >= 1 && port <= 65535 && port != fleet.Port
	if err != nil || !usable {
		return "", 0, fmt.Errorf("--metrics %q: want a port from 1 to 65535, except the agents' port %d", address,
			fleet.Port)
	}
	return net.JoinHostPort(host, text), port, nil
}
