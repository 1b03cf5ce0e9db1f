package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"

	"dyno/bench/peers/internal/kafkanode"
	"dyno/bench/peers/kafkapeer"
	"dyno/loadgen"
)

// kafkaHome is the environment variable that names the directory of an unpacked Apache Kafka.
const kafkaHome = "KAFKA_HOME"

const kafkaUsage = `dyno-peers kafka up: run an Apache Kafka cluster on loopback until it is stopped

Accepts the flags of ` + "`dyno up`" + ` and prints the listen addresses in the same JSON format.
KAFKA_HOME must name the directory of an unpacked Kafka distribution, 4.0 or later.

  KAFKA_HOME=/opt/kafka dyno-peers kafka up --nodes 3 --data DIR --kafka-port 9092

Flags:
  --nodes N          number of brokers, each of which is also a controller (3)
  --data DIR         new or empty directory (required)
  --kafka-port P     port of the first broker; controller ports are 100 higher (9092)
  --flush POLICY     default: let the kernel flush; always: fsync before each ack (default)
  --secure           SASL_SSL, TLS between brokers and ACLs, as with dyno up --secure; the CA and the
                     password of the superuser admin are in DIR/security
  --set KEY=VALUE    a line for each broker's server.properties; may be repeated
  --json             ignored; the output is always one line of JSON

The lab runs one node at addresses of its own choice with the following command. It formats DIR if necessary, and
then becomes the JVM.

  dyno-peers kafka serve --data DIR --node-id 1 --kafka HOST:PORT --controllers HOST:PORT,HOST:PORT,HOST:PORT

Exit codes: 0 stopped on request, 64 usage, 69 could not run.
`

// runKafka runs `dyno-peers kafka` and returns the exit code.
func runKafka(ctx context.Context, args []string, out, diagnostics io.Writer) int {
	cfg := kafkapeer.Config{Home: os.Getenv(kafkaHome)}
	f := upFlags(&cfg.Dir, &cfg.Nodes, &cfg.Port, 9092)
	f.StringVar(&cfg.Flush, "flush", kafkapeer.FlushDefault, "")
	f.BoolVar(&cfg.Secure, "secure", false, "")
	f.Func("set", "", func(line string) error {
		cfg.Settings += line + "\n"
		return nil
	})
	err := fmt.Errorf("%w: the subcommands are `up` and `serve`; try --help", loadgen.ErrUsage)
	if len(args) > 0 && args[0] == "--help" {
		err = flag.ErrHelp
	} else if len(args) > 0 && args[0] == "up" {
		if err = parse(f, args[1:]); err == nil {
			err = kafkapeer.Up(ctx, cfg, out, diagnostics)
		}
	} else if len(args) > 0 && args[0] == "serve" {
		err = serveKafka(ctx, args[1:], diagnostics)
	}
	return exitCode("kafka", kafkaUsage, err, out, diagnostics)
}

// serveKafka runs `dyno-peers kafka serve`. It returns only with an error.
func serveKafka(ctx context.Context, args []string, diagnostics io.Writer) (err error) {
	n := kafkanode.Node{Home: os.Getenv(kafkaHome)}
	f := flag.NewFlagSet("serve", flag.ContinueOnError)
	f.StringVar(&n.Dir, "data", "", "")
	f.IntVar(&n.ID, "node-id", 0, "")
	f.StringVar(&n.Client, "kafka", "", "")
	controllers := f.String("controllers", "", "")
	if err := parse(f, args); err != nil {
		return err
	}
	n.Controllers = strings.Split(*controllers, ",")
	hasRequiredFlags := n.Dir != "" && n.Client != "" && *controllers != ""
	idInRange := n.ID >= 1 && n.ID <= len(n.Controllers)
	if !hasRequiredFlags || !idInRange {
		return fmt.Errorf("%w: serve needs --data, --kafka, --controllers, and a --node-id from 1 to the number of "+
			"controllers", loadgen.ErrUsage)
	}
	if _, err := kafkapeer.Version(n.Home); err != nil {
		return err
	}
	if n.Java, err = kafkanode.Java(); err != nil {
		return err
	}
	return n.Exec(ctx, diagnostics)
}
