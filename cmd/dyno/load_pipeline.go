package main

import (
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const pipelineExamples = `

  # Through a pipeline: a mirror to a second cluster, or a stream job that changes keys or values
  dyno load --brokers a:9092 --topic t --rate 5000 --read-brokers b:9092 --read-topic a.t --slo e2e-p99=2s
  dyno load --brokers a:9092 --topic in --rate 5000 --read-topic out --read-transformed --slo duplicated=0`

// pipelineFlags holds the login to the cluster from which `dyno load` reads the output of a pipeline.
type pipelineFlags struct{ cluster clusterFlags }

func (fl *pipelineFlags) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&fl.cluster.config, "read-command-config", "",
		"with --read-topic: client.properties file with the brokers, TLS and SASL of that other cluster")
}

func (fl *pipelineFlags) apply(p *loadgen.Pipeline) error {
	if err := fl.cluster.apply(&p.Brokers, &p.TLS, &p.SASL); err != nil {
		return err
	}
	if fl.cluster.config != "" && len(p.Brokers) == 0 {
		return usageError("--read-command-config names no brokers: add --read-brokers")
	}
	return nil
}
