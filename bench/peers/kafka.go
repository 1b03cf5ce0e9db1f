package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"

	"dyno/bench/peers/kafkapeer"
	"dyno/loadgen"
)

// kafkaHome names the directory of an unpacked Apache Kafka.
const kafkaHome = "KAFKA_HOME"

const kafkaUsage = `dyno-peers kafka up: a cluster of Apache Kafka on loopback, until it is told to end

Takes what ` + "`dyno up`" + ` takes, and says where it listens as that does with --json. Kafka itself is
taken from the directory that KAFKA_HOME names: an unpacked distribution, 4.0 or later.

  KAFKA_HOME=/opt/kafka dyno-peers kafka up --nodes 3 --data DIR --kafka-port 9092

Flags:
  --nodes N          brokers, each a controller, too (3)
  --data DIR         new or empty directory (required)
  --kafka-port P     of the first broker; the controllers are 100 above (9092)
  --flush POLICY     default: the kernel writes when it likes; always: fsync before each answer (default)
  --set KEY=VALUE    a line for each broker's server.properties; may be repeated
  --json             one line of JSON: there is no other form

Exit codes: 0 asked to end, 64 usage, 69 could not run.
`

// runKafka is `dyno-peers kafka`; it returns the exit code.
func runKafka(ctx context.Context, args []string, out, diagnostics io.Writer) int {
	cfg := kafkapeer.Config{Home: os.Getenv(kafkaHome)}
	f := upFlags(&cfg.Dir, &cfg.Nodes, &cfg.Port, 9092)
	f.StringVar(&cfg.Flush, "flush", kafkapeer.FlushDefault, "")
	f.Func("set", "", func(line string) error {
		cfg.Settings += line + "\n"
		return nil
	})
	err := fmt.Errorf("%w: the only command is up; try --help", loadgen.ErrUsage)
	if len(args) > 0 && args[0] == "--help" {
		err = flag.ErrHelp
	} else if len(args) > 0 && args[0] == "up" {
		if err = parse(f, args[1:]); err == nil {
			err = kafkapeer.Up(ctx, cfg, out, diagnostics)
		}
	}
	return exitCode("kafka", kafkaUsage, err, out, diagnostics)
}
