package main

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// kafkaFlags maps the flags of Kafka's tools and the settings of its clients to the flags that mean the same.
var kafkaFlags = map[string]string{
	"bootstrap-server": "brokers", "bootstrap.servers": "brokers", "broker-list": "brokers",
	"producer.config": "command-config", "consumer.config": "command-config",
	"replication-factor": "rf", "num-records": "records", "record-size": "size", "throughput": "rate",
	"linger.ms": "linger", "batch.size": "batch-bytes", "compression.type": "compression",
	"compression.codec": "compression", "isolation.level": "isolation", "request.required.acks": "acks",
	"payload-file": "values-from", "fetch.wait.max.ms": "fetch-max-wait-ms",
}

// acceptKafkaFlags makes a command accept the names in kafkaFlags for the flags that it has. A dot in a flag's name
// means the same as a hyphen.
func acceptKafkaFlags(cmd *cobra.Command) {
	hyphens := func(name string) string { return strings.ReplaceAll(name, ".", "-") }
	aliases := map[string]string{}
	for alias, flag := range kafkaFlags {
		if cmd.Flags().Lookup(flag) != nil {
			aliases[hyphens(alias)] = flag
		}
	}
	cmd.Flags().SetNormalizeFunc(func(_ *pflag.FlagSet, name string) pflag.NormalizedName {
		return pflag.NormalizedName(cmp.Or(aliases[hyphens(name)], hyphens(name)))
	})
}

// milliseconds is a duration flag that reads a bare number as milliseconds, as Kafka's settings do.
type milliseconds time.Duration

func (m *milliseconds) Set(text string) error {
	if _, err := strconv.ParseUint(text, 10, 31); err == nil {
		text += "ms"
	}
	d, err := time.ParseDuration(text)
	*m = milliseconds(d)
	return err
}

func (m *milliseconds) String() string { return time.Duration(*m).String() }
func (*milliseconds) Type() string     { return "duration" }

// addClientFlags adds the flags of `dyno load` that loadgen.Config.SetClient parses.
func addClientFlags(cmd *cobra.Command) {
	for _, key := range loadgen.ClientKeys() {
		cmd.Flags().String(key.Name, "", key.Doc)
	}
}

func applyClientFlags(cmd *cobra.Command, cfg *loadgen.Config) error {
	for _, key := range loadgen.ClientKeys() {
		if f := cmd.Flag(key.Name); f.Changed {
			if err := cfg.SetClient(key.Name, f.Value.String()); err != nil {
				return err
			}
		}
	}
	return nil
}
