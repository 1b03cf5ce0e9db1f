package main

import (
	"strings"

	"dyno/loadgen"

	"github.com/spf13/cobra"
)

// applicationFlags holds the flags of `dyno load` that make a load resemble an application.
type applicationFlags struct {
	topicConfigs        []string
	backlog, batchBytes string
	samples             loadgen.SampleFiles
}

func (fl *applicationFlags) add(cmd *cobra.Command, cfg *loadgen.Config) {
	f := cmd.Flags()
	f.StringVar(&fl.batchBytes, "batch-bytes", "",
		"maximum size of a batch before compression, such as 16KiB (default 1MB, or max.message.bytes if that is "+
			"lower)")
	f.StringVar(&cfg.ClientID, "client-id", "", "client id, which quotas can refer to (default dyno-load)")
	f.StringVar(&fl.samples.Values, "values-from", "",
		"send your own values: a text file with one value per line, or a directory with one value per file")
	f.StringVar(&fl.samples.Keys, "keys-from", "",
		"send your own keys, from a file or directory; in turn, unless --keys names a distribution")
	f.StringVar(&fl.samples.Headers, "headers-from", "",
		`send record headers: a text file with one JSON object per line, such as {"type": "order"}`)
	f.IntVar(&cfg.Topics, "topics", 0,
		"number of topics; above 1, they are named TOPIC-0, TOPIC-1 and so on (default 1)")
	f.StringArrayVar(&fl.topicConfigs, "topic-config", nil, "with --create: a topic config, KEY=VALUE; repeatable")
	f.IntVar(&cfg.Groups, "groups", 0, "number of consumer groups per topic; each group receives every record")
	f.StringVar(&cfg.GroupPrefix, "group-prefix", "", "with --groups: start of each group id (default dyno-load)")
	f.DurationVar(&cfg.RebalanceEvery, "rebalance-every", 0,
		"with --groups: make each group rebalance at this interval")
	f.StringVar(&fl.backlog, "backlog", "",
		"pause the consumers until they are this far behind, such as 10GiB; --duration starts once they have caught up")
	f.Float64Var(&cfg.BacklogDrain, "backlog-drain", 0,
		"with --backlog: share of the backlog that the consumers must read to have caught up (default 1)")
	f.BoolVar(&cfg.Transactions, "transactions", false,
		"send the records in transactions; the throughput counts only committed records")
	f.DurationVar(&cfg.CommitEvery, "commit-every", 0,
		"with --transactions: interval at which each producer ends a transaction (default 100ms)")
	f.Float64Var(&cfg.AbortShare, "abort-share", 0, "with --transactions: share of the transactions to abort, 0 to 1")
	f.StringVar(&cfg.Isolation, "isolation", "",
		"isolation level of the consumers: read_committed (default with --transactions) or read_uncommitted")
	f.Float64Var(&cfg.Tombstones, "tombstones", 0, "with keys: share of the records that delete their key, 0 to 1")
}

// apply parses the flags into cfg, and reads the sample files.
func (fl *applicationFlags) apply(cmd *cobra.Command, cfg *loadgen.Config) (err error) {
	given := cmd.Flags().Changed
	for _, name := range []string{"size", "compressibility"} {
		if given(name) && given("values-from") {
			return usageError("--values-from sends your values unchanged: omit --%s", name)
		}
	}
	if cfg.Groups > 0 && given("consumers") && cfg.Consumers == 0 {
		return usageError("--consumers 0: each group needs at least one consumer")
	}
	for _, text := range fl.topicConfigs {
		key, value, ok := strings.Cut(text, "=")
		if _, twice := cfg.TopicConfigs[key]; !ok || key == "" || twice {
			return usageError("--topic-config %q: want KEY=VALUE, and each key only once", text)
		}
		if cfg.TopicConfigs == nil {
			cfg.TopicConfigs = map[string]string{}
		}
		cfg.TopicConfigs[key] = value
	}
	if given("backlog") {
		if cfg.Backlog, err = loadgen.ParseBytes("--backlog", fl.backlog); err != nil {
			return err
		}
	}
	if given("batch-bytes") {
		n, err := loadgen.ParseBytes("--batch-bytes", fl.batchBytes)
		if err != nil {
			return err
		}
		if n == 0 {
			return usageError("--batch-bytes %s: want more than 0", fl.batchBytes)
		}
		cfg.BatchBytes = int(n)
	}
	return fl.samples.AddTo(&cfg.Workload)
}
