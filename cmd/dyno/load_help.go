package main

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"dyno/loadgen"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

const loadAbout = `Load any Kafka-protocol cluster (Kafka 2.1+), measure response times and, with --verify, read every record back.
Without --rate or --closed-loop, the load saturates the cluster. Response times count from the intended send time, so a
stall affects every record that was due during the stall. Flags override the workload file.
Exit codes: 0 success, 1 verification failed, 4 a limit of --slo was missed, 64 usage error, 69 could not connect, run
or check every record, most records failed, or a command failed.`

const loadExamples = `  dyno load --brokers a:9092,b:9092 --topic t --create --rf 3 --rate 10k --size 1KB --duration 30s --verify
  dyno load --brokers a:9092 --topic t --rate 5MB/s --groups 3 --slo 'p99<10ms,errors=0' --out result

  # Kill a broker during the load
  dyno load --brokers a:9092 --topic t --rate 5k --duration 3m --verify \
    --at '60s:kubectl delete pod kafka-1' --slo recovery=10s

  # Three times the traffic that dyno learn has sampled
  dyno load --brokers b:9092 --topic t --create --rf 3 --workload traffic.yaml --rate 3x`

const moreLoadExamples = `  dyno load --brokers a:9092 --topic t --closed-loop 64 --records 1000000 --json
  dyno load --brokers a:9092 --topic t --saturate --until-steady --duration 20m --verify-live
  dyno load --brokers a:9092 --topic t --rate-curve 0s=1k,5m=20k --size 100=9,1KB-64KB=1 --partition-weights 5,1,1,1
  dyno load --brokers a:9092 --topic t --rate 5000 --at '30s:docker pause kafka-1' --undo 'docker unpause kafka-1'
  dyno load --brokers a:9092 --topic t --read --consumers 3
  dyno load --brokers a:9092 --topic orders --producers 0 --groups 5 --processing-time 2ms --duration 10m
  dyno load --brokers a:9092 --topic t --topics 10 --create --topic-config retention.ms=600000 --rate 5000
  dyno load --brokers a:9092 --topic orders,payments --rate 5000 --groups 3 --consumers 4 --rebalance-every 20s
  dyno load --brokers a:9092 --topic t --rate 50000 --groups 1 --backlog 10GiB
  dyno load --brokers a:9092 --topic t --rate 5000 --values-from orders.jsonl --keys-from customers.txt --verify
  dyno load --brokers a:9092 --topic t --rate 5000 --transactions --commit-every 100ms --abort-share 0.1 --verify
  dyno load --brokers a:9092 --topic state --create --topic-config cleanup.policy=compact --rate 5000 \
    --keys uniform:1000000 --tombstones 0.05 --verify
  dyno load --brokers a:9092 --topic canary --rate 20 --consumers 1 --until-stopped --verify-live --metrics 9464
  dyno load --brokers a:9092 --topic t --rate 50000 --duration 1h --slo p99=50ms --slo-stop-after 30s
  dyno load --brokers a:9092 --topic t --rate 5000 --groups 1 --fetch-min-bytes 64KiB --group-protocol consumer
  dyno load --command-config client.properties --topic t --rate 5000
  dyno load --brokers a:9093 --topic t --tls-ca ca.pem --sasl scram-512:alice:password.txt --workload shop.yaml

  # Confluent Cloud: an API key and its secret
  dyno load --topic t --rate 5000 --brokers pkc-1.aws.confluent.cloud:9092 --tls --sasl plain:KEY:secret.txt
  # Amazon MSK with IAM: keys from the AWS_* environment variables or ~/.aws/credentials
  dyno load --topic t --rate 5000 --brokers b-1.mine.kafka.eu-west-1.amazonaws.com:9098 --tls --sasl aws-msk-iam
  # Azure Event Hubs: the connection string is the password
  dyno load --topic t --rate 5000 --brokers mine.servicebus.windows.net:9093 --tls \
    --sasl 'plain:$ConnectionString:env:CONNECTION'
  # Aiven: the three files that its console offers
  dyno load --topic t --rate 5000 --brokers mine.aivencloud.com:12345 \
    --tls-ca ca.pem --tls-cert service.cert --tls-key service.key
  # Redpanda Cloud
  dyno load --topic t --rate 5000 --brokers mine.cloud.redpanda.com:9092 --tls --sasl scram-256:alice:env:PASSWORD`

// loadFlagGroups divides the flags of `dyno load` for its help. A * in a name matches any text.
var loadFlagGroups = []struct{ title, flags string }{
	{"Cluster and topics", "brokers topic topics create delete partitions rf topic-config connect-timeout workload"},
	{"Pace and length", "rate rate-curve arrivals closed-loop saturate duration records warmup until-* steady-for"},
	{"Records", "size keys compressibility header-bytes *-weights *-from tombstones seed"},
	{"Producers", "producers acks compression linger batch-bytes sticky-bytes inflight max-in-* retry-* client-id " +
		"transactions commit-every abort-share"},
	{"Consumers", "consumers groups group-* processing-time rebalance-every backlog* isolation fetch-* " +
		"max-partition-* client-rack read"},
	{"Faults", "at undo at-timeout"},
	{"Verdict and output", "verify* slo* out json metrics help"},
	{"Login", "command-config tls* sasl oauth-*"},
	{"Pipelines", "read-*"},
	{"Several machines", "agents* kubernetes*"},
}

// groupFlags returns the flags of a command that a group lists, in the order of the list.
func groupFlags(cmd *cobra.Command, patterns string) *pflag.FlagSet {
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	set.SortFlags = false
	for pattern := range strings.FieldsSeq(patterns) {
		cmd.Flags().VisitAll(func(f *pflag.Flag) {
			if matches, _ := path.Match(pattern, f.Name); matches {
				set.AddFlag(f)
			}
		})
	}
	return set
}

// printLoadHelp shows the usage and a few examples first, and then the flags in groups.
func printLoadHelp(cmd *cobra.Command, _ []string) {
	w := cmd.OutOrStdout()
	fmt.Fprintf(w, "Usage:\n  %s\n\n%s\n\nExamples:\n%s\n", cmd.UseLine(), loadAbout, loadExamples)
	for _, g := range loadFlagGroups {
		fmt.Fprintf(w, "\n%s:\n%s", g.title, groupFlags(cmd, g.flags).FlagUsagesWrapped(120))
	}
	fmt.Fprintf(w, "\nKafka's names for flags:\n%s\n\nMore examples:\n%s\n\n%s\n", aliasList(),
		strings.TrimLeft(strings.TrimPrefix(cmd.Example, loadExamples), "\n"), workloadHelp())
}

func workloadHelp() string {
	return "OpenMessaging Benchmark workloads are accepted too. A workload file has these keys (a.b is key b in " +
		"section a):\n\n" + keyList(loadgen.WorkloadKeys())
}

// aliasList formats kafkaFlags for the help.
func aliasList() string {
	byFlag := map[string][]string{}
	for alias, flag := range kafkaFlags {
		byFlag[flag] = append(byFlag[flag], "--"+alias)
	}
	var lines []string
	for _, flag := range slices.Sorted(maps.Keys(byFlag)) {
		slices.Sort(byFlag[flag])
		lines = append(lines, fmt.Sprintf("      --%-16s %s", flag, strings.Join(byFlag[flag], ", ")))
	}
	return strings.Join(lines, "\n")
}
