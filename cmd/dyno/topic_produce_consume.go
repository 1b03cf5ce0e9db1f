package main

import (
	"context"
	"time"

	"dyno/cmd/internal/kafkactl"

	"github.com/spf13/cobra"
)

const formatHelp = `
In --format, %k is the key and %v the value. %K and %V are their lengths, and \n, \t and \xNN are bytes.
%v{hex} and %v{base64} encode the value, and %V{big32} is a length in four bytes.`

const positionHelp = "earliest, latest, an offset, a time (2026-01-31T08:00:00Z), an age (90m),\nor "

func newTopicProduce(k *kafkaTool) *cobra.Command {
	var p kafkactl.Produce
	cmd := &cobra.Command{
		Use: "produce TOPIC", Short: "Write records from standard input to an existing topic",
		Long: `Write records from standard input to an existing topic, with acks=all. Each line is the value of one
record, without its LF or CRLF. With --format, the input is split only as the format says, and no byte is changed.` +
			formatHelp,
		Example: `  dyno topic produce orders < orders.jsonl
  echo 'alice 42' | dyno topic produce orders --format '%k %v\n' --header source=test
  dyno topic produce images --format %v --key logo < logo.png   # the whole file is one record`,
		PreRunE: func(*cobra.Command, []string) error {
			if p.Partition < -1 {
				return usageError("--partition %d: want 0 or higher", p.Partition)
			}
			return nil
		},
	}
	f := cmd.Flags()
	f.StringVarP(&p.Format, "format", "f", "", "layout of a record in the input (default one value per line)")
	f.StringVarP(&p.Key, "key", "k", "", "key of the records, unless --format reads a key")
	f.StringArrayVarP(&p.Headers, "header", "H", nil, "header of the records, KEY=VALUE; repeatable")
	f.Int32VarP(&p.Partition, "partition", "p", -1, "partition to write to; -1 hashes the key as Java clients do")
	return k.command(cmd, 1, func(ctx context.Context, names []string) error {
		return k.Produce(ctx, names[0], cmd.InOrStdin(), p)
	})
}

func newTopicConsume(k *kafkaTool) *cobra.Command {
	var o kafkactl.Consume
	var from string
	cmd := &cobra.Command{
		Use: "consume TOPIC", Short: "Print the records of a topic, without joining a group",
		Long: `Print the records of a topic, and wait for new records until Ctrl-C, --num or --until-end stops the
command. A pipe or a file receives the exact bytes. On a terminal, control characters are replaced.` + formatHelp +
			"\n%p is the partition, %o the offset, %d the timestamp in milliseconds, and %h{%k=%v } the headers.",
		Example: `  dyno topic consume orders --from latest
  dyno topic consume orders --from -10 --until-end --format '%p %o %k %v\n'
  dyno topic consume orders --from 15m --num 100 --json`,
		PreRunE: func(cmd *cobra.Command, _ []string) (err error) {
			if k.JSON && cmd.Flags().Changed("format") {
				return usageError("--json cannot be combined with --format")
			}
			if cmd.Flags().Changed("num") && o.Count < 1 {
				return usageError("--num %d: want more than 0", o.Count)
			}
			o.From, err = kafkactl.ParsePosition(from, time.Now())
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&from, "from", "earliest", positionHelp+"-N for the last N records of each partition")
	f.Int32SliceVarP(&o.Partitions, "partitions", "p", nil, "partitions to read, such as 0,2; all if omitted")
	f.Int64VarP(&o.Count, "num", "n", 0, "stop after this many records")
	f.BoolVarP(&o.UntilEnd, "until-end", "e", false, "stop at the current end of the topic")
	f.BoolVar(&o.Committed, "read-committed", false, "skip the records of aborted transactions, and wait for open ones")
	f.StringVarP(&o.Format, "format", "f", "%v\n", "layout of a record in the output")
	return k.command(cmd, 1, func(ctx context.Context, names []string) error { return k.Consume(ctx, names[0], o) })
}
