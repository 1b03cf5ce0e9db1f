package main

import (
	"dyno/loadgen"

	"github.com/spf13/cobra"
)

const pipelineExamples = `

  # Through a pipeline: a mirror to a second cluster, or a stream job that changes keys or values
  dyno load --brokers a:9092 --topic t --rate 5000 --read-brokers b:9092 --read-topic a.t --slo e2e-p99=2s
  dyno load --brokers a:9092 --topic in --rate 5000 --read-topic out --read-transformed --slo duplicated=0`

// pipelineFlags holds the flags of `dyno load` that read the records from another topic.
type pipelineFlags struct{ cluster clusterFlags }

func (fl *pipelineFlags) add(cmd *cobra.Command, p *loadgen.Pipeline) {
	f := cmd.Flags()
	f.StringVar(&p.Topic, "read-topic", "",
		"read and verify the records in this topic, to which a pipeline copies them")
	f.StringSliceVar(&p.Brokers, "read-brokers", nil,
		"with --read-topic: bootstrap brokers, if it is on another cluster")
	f.StringVar(&fl.cluster.config, "read-command-config", "",
		"with --read-topic: client.properties file with the brokers, TLS and SASL of that other cluster")
	f.BoolVar(&p.Transforms, "read-transformed", false,
		"with --read-topic: the pipeline may change a record, if it keeps the value or the headers")
	f.DurationVar(&p.Timeout, "read-timeout", 0,
		"with --read-topic: how long to wait for missing records after the last arrival (default 30s)")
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
