// Package kafkapeer starts a cluster of Apache Kafka on this machine as `dyno up` starts one
// of dyno: the same arguments, the same line that says where it listens. So the lab loads
// both with the same generator, and nothing of the measurement knows which it is.
//
// Kafka is no part of this module: Config.Home names an unpacked distribution, 4.0 or later,
// and a Java that can run it is found as Kafka's own scripts find one.
package kafkapeer

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"dyno/bench/internal/process"
	"dyno/bench/peers/launch"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// clusterID is any 16 bytes in the base64 that Kafka takes.
	clusterID = "ZHluby1wZWVyLWthZmthMQ"
	readyWait = 50 * time.Second // from the start of the brokers until they know each other
	lookWait  = time.Second
)

// Up is the whole life of a cluster: it formats and starts the nodes, writes one line of
// JSON to out once all of them serve, and blocks until ctx ends. Then it kills them: what
// they hold is not wanted any more. What the nodes complain of goes to diagnostics. Errors:
// loadgen.ErrUsage, launch.While's.
func Up(ctx context.Context, cfg Config, out, diagnostics io.Writer) error {
	if err := cfg.Validate(); err != nil {
		return err
	}
	java, err := java()
	if err != nil {
		return err
	}
	if cfg.Dir, err = filepath.Abs(cfg.Dir); err != nil {
		return err
	}
	// run is a Java program of Kafka's. It dies with this one, which nobody then waits for.
	run := func(args ...string) *exec.Cmd {
		cmd := exec.CommandContext(ctx, java, append([]string{"-cp", filepath.Join(cfg.Home, "libs", "*")}, args...)...)
		cmd.Stderr = diagnostics
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
		return cmd
	}
	err = process.Parallel(cfg.Nodes, func(i int) error { // a JVM starts slowly
		file := cfg.file(i + 1)
		err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(cfg.settings(i+1)), 0o644))
		if err == nil {
			// The tool runs for seconds, so the JVM's optimizing compiler would only cost time.
			err = run("-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "kafka.tools.StorageTool", "format",
				"--cluster-id", clusterID, "--config", file).Run()
		}
		if err != nil {
			return fmt.Errorf("format node %d: %w", i+1, err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	brokers := make([]*exec.Cmd, cfg.Nodes)
	for i := range brokers {
		brokers[i] = run(append(slices.Clone(javaFlags), "kafka.Kafka", cfg.file(i+1))...)
	}
	err = launch.While(ctx, brokers, syscall.SIGKILL, func(ctx context.Context, nodes []process.Node) error {
		var addrs []string
		for i := range nodes {
			nodes[i].Kafka, nodes[i].Config = cfg.addr(i+1), cfg.file(i+1)
			addrs = append(addrs, nodes[i].Kafka)
		}
		if err := await(ctx, addrs); err != nil {
			return err
		}
		return launch.Tell(ctx, out, addrs, nodes)
	})
	if errors.Is(err, context.Canceled) { // somebody asked for the end
		return nil
	}
	return err
}

// await blocks until every broker is known to the cluster. A broker that starts may take a
// request and leave it without an answer, so each look has its own client, and little time.
func await(ctx context.Context, addrs []string) error {
	ctx, cancel := context.WithTimeoutCause(ctx, readyWait, fmt.Errorf("the brokers did not find each other within %v", readyWait))
	defer cancel()
	return process.PollUntil(ctx, "the brokers know each other", func() (bool, error) {
		ctx, cancel := context.WithTimeout(ctx, lookWait)
		defer cancel()
		cl, err := kgo.NewClient(kgo.SeedBrokers(addrs...))
		if err != nil {
			return false, err
		}
		defer cl.Close()
		m, err := kadm.NewClient(cl).BrokerMetadata(ctx)
		return err == nil && len(m.Brokers) == len(addrs), nil
	})
}
