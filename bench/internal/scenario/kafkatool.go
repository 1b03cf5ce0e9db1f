package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/internal/proc"
)

// KafkaTool is like Saturated, but the client is the ProducerPerformance tool in KAFKA_HOME, with its default settings.
// The throughput is the growth of the topic's end offsets.
func (e Everyday) KafkaTool(ctx context.Context, c *SharedCluster) error {
	libs := filepath.Join(os.Getenv("KAFKA_HOME"), "libs")
	if jars, _ := filepath.Glob(filepath.Join(libs, "kafka-tools-[0-9]*.jar")); len(jars) == 0 {
		return fmt.Errorf("%w: KAFKA_HOME must name an Apache Kafka with the kafka-tools jar", process.ErrInvalid)
	}
	java := "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		java = filepath.Join(home, "bin", java)
	}
	return e.produce(ctx, c, func(lab.LoadSpec) (lab.Window, error) {
		// The JVM flags are those of kafka-producer-perf-test.sh.
		tool, err := proc.Launch("ProducerPerformance", exec.Command(java, "-Xmx512M", "-XX:+UseG1GC",
			"-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-cp", filepath.Join(libs, "*"),
			"org.apache.kafka.tools.ProducerPerformance", "--topic", c.topic, "--num-records", "1000000000",
			"--record-size", strconv.Itoa(e.RecordBytes), "--throughput", "-1",
			"--producer-props", "bootstrap.servers="+strings.Join(c.cluster.Brokers(), ",")))
		if err != nil {
			return nil, err
		}
		defer func() { _ = tool.Stop(5 * time.Second) }() // a JVM exits with an error code after SIGTERM
		return e.followTool(ctx, c, tool)
	})
}

// followTool takes a sample every second, and returns the samples of the steady state.
func (e Everyday) followTool(ctx context.Context, c *SharedCluster, tool *proc.Process) (lab.Window, error) {
	e.Warmup *= 3 // the client's JVM must warm up too
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	var all lab.Window
	var from time.Duration
	var sampleErr error
	for begun := time.Now(); from == 0 || !e.measuredEnough(all, from); {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-tool.Exited:
			return nil, fmt.Errorf("%w: %s has exited; %s", process.ErrInvalid, tool.Name, tool.LastWords())
		case <-tick.C:
		}
		if time.Since(begun) > e.Warmup+e.Duration+overtime {
			return nil, errors.Join(lab.ErrLoadEnded, sampleErr)
		}
		s, err := c.sampleTool(ctx, tool)
		sampleErr = err
		if err != nil {
			continue // a saturated broker can respond late
		}
		s.Elapsed = time.Since(begun)
		if all = append(all, s); from == 0 && e.warmedUp(all) {
			from = s.Elapsed
		}
		c.say("saturate", fmt.Sprintf("%.0f s, %d records", s.Elapsed.Seconds(), s.Acked))
	}
	return c.steadyPart(all, from), nil
}

func (c *SharedCluster) sampleTool(ctx context.Context, tool *proc.Process) (s lab.Sample, err error) {
	if s.Acked, err = c.liveBytes(ctx, c.topic); err != nil {
		return s, err
	}
	client, err := process.ReadUsage(tool.Cmd.Process.Pid)
	if err != nil {
		return s, err
	}
	s.Acked /= int64(c.RecordBytes)
	s.ClientCPU = client.Cpu
	s.Machine = machine.ReadPressures()
	s.Written, _ = machine.DiskWritten(c.trial.Dir)
	s.Read, _ = machine.DiskRead(c.trial.Dir)
	s.Brokers, err = c.cluster.Used()
	return s, err
}
