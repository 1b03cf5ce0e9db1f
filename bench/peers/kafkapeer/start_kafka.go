// Package kafkapeer starts an Apache Kafka cluster on this machine. It takes the same arguments as `dyno up` and prints
// the listen addresses in the same format. The lab can therefore use the same load generator and measurement code for
// both systems.
//
// Kafka is not part of this module. Config.Home names an unpacked distribution, 4.0 or later. Java is located in the
// same way as in Kafka's own scripts.
package kafkapeer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"dyno/bench/internal/process"
	"dyno/bench/peers/internal/kafkanode"
	"dyno/bench/peers/launch"
	"dyno/internal/proc"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	readyTimeout   = 4 * time.Minute // time allowed for all brokers to join the cluster, also on a busy machine
	attemptTimeout = time.Second
	attemptPause   = 100 * time.Millisecond
)

// Up formats and starts the nodes. Once all of them are ready, it writes one line of JSON to the writer out and blocks
// until ctx ends. It then kills the nodes, because their data is no longer needed. The nodes' stderr is copied to the
// writer diagnostics. Errors: loadgen.ErrUsage and the errors of launch.While.
func Up(ctx context.Context, cfg Config, out, diagnostics io.Writer) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	java, err := kafkanode.Java()
	if err != nil {
		return err
	}
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return err
	}
	var superuser []string
	if cfg.Secure {
		if superuser, err = cfg.createSecrets(); err != nil {
			return err
		}
	}
	members, brokers := make([]*kafkanode.Node, cfg.Nodes), make([]*exec.Cmd, cfg.Nodes)
	err = process.Parallel(cfg.Nodes, func(i int) error { // in parallel, because a JVM starts slowly
		members[i] = cfg.node(i+1, java)
		brokers[i] = members[i].Broker(ctx, diagnostics)
		return members[i].Format(ctx, diagnostics, superuser...)
	})
	if err != nil {
		return err
	}
	err = launch.While(ctx, brokers, syscall.SIGKILL, func(ctx context.Context, nodes []process.Node) error {
		var addrs []string
		for i := range nodes {
			nodes[i].Kafka, nodes[i].Config = members[i].Client, members[i].File()
			addrs = append(addrs, nodes[i].Kafka)
		}
		if err := cfg.await(ctx, addrs); err != nil {
			return err
		}
		return launch.Tell(ctx, out, addrs, nodes)
	})
	if errors.Is(err, context.Canceled) { // a requested shutdown
		return nil
	}
	return err
}

// await blocks until every broker has joined the cluster. A starting broker may accept a request and never respond, so
// each attempt uses a new client and a short timeout.
func (c *Config) await(ctx context.Context, addrs []string) (err error) {
	var login []kgo.Opt
	if c.Secure {
		tls, sasl := process.Login(c.Dir, process.Superuser)
		if login, err = loadgen.LoginOpts(ctx, tls, sasl); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, readyTimeout,
		fmt.Errorf("the brokers did not form a cluster within %v", readyTimeout))
	defer cancel()
	return proc.Poll(ctx, attemptPause, func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, attemptTimeout)
		defer cancel()
		cl, err := kgo.NewClient(append(login, kgo.SeedBrokers(addrs...))...)
		if err != nil {
			return false, err
		}
		defer cl.Close()
		m, err := kadm.NewClient(cl).BrokerMetadata(ctx)
		return err == nil && len(m.Brokers) == len(addrs), nil
	})
}
