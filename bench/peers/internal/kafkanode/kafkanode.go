// Package kafkanode configures, formats and starts one node of Apache Kafka, which is both a broker and a controller.
package kafkanode

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"dyno/loadgen"
)

// clusterID is an arbitrary 16-byte value in the base64 encoding that Kafka requires.
const clusterID = "ZHluby1wZWVyLWthZmthMQ"

// javaFlags are the heap and JVM flags of Kafka's own bin/kafka-server-start.sh and kafka-run-class.sh.
var javaFlags = []string{
	"-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
	"-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true",
}

// Java returns the path of the Java launcher. Error: loadgen.ErrUsage.
func Java() (string, error) {
	if home := os.Getenv("JAVA_HOME"); home != "" {
		return filepath.Join(home, "bin", "java"), nil
	}
	path, err := exec.LookPath("java")
	if err != nil {
		return "", fmt.Errorf("%w: Apache Kafka needs Java 17 or later: java is not in PATH, and JAVA_HOME is not set",
			loadgen.ErrUsage)
	}
	return path, nil
}

// Node describes one node of a cluster.
type Node struct {
	Java        string   // the path of the Java launcher
	Home        string   // the Kafka directory, which has the jars in libs/
	Dir         string   // holds the node's settings and data
	ID          int      // counts from 1
	Client      string   // the listen address for clients and other brokers
	Controllers []string // the controller address of each node, in the order of the ids
	Settings    string   // further lines of server.properties, which override the earlier lines
}

// File returns the path of the node's server.properties.
func (n *Node) File() string { return filepath.Join(n.Dir, "server.properties") }

// Properties returns the node's server.properties. It has the settings that the size of the cluster requires, followed
// by n.Settings. All other settings keep Kafka's defaults.
func (n *Node) Properties() string {
	var voters []string
	for i, address := range n.Controllers {
		voters = append(voters, fmt.Sprintf("%d@%s", i+1, address))
	}
	return strings.Join([]string{
		"process.roles=broker,controller",
		fmt.Sprintf("node.id=%d", n.ID),
		"controller.quorum.voters=" + strings.Join(voters, ","),
		fmt.Sprintf("listeners=PLAINTEXT://%s,CONTROLLER://%s", n.Client, n.Controllers[n.ID-1]),
		"controller.listener.names=CONTROLLER",
		"log.dirs=" + filepath.Join(n.Dir, "data"),
		fmt.Sprintf("default.replication.factor=%d", len(voters)),
		fmt.Sprintf("min.insync.replicas=%d", len(voters)/2+1),
		fmt.Sprintf("offsets.topic.replication.factor=%d", len(voters)),
		n.Settings,
	}, "\n")
}

// Format writes the node's settings and formats its data directory. The optional arguments go to Kafka's format tool.
func (n *Node) Format(ctx context.Context, diagnostics io.Writer, more ...string) error {
	err := errors.Join(os.MkdirAll(n.Dir, 0o755), os.WriteFile(n.File(), []byte(n.Properties()), 0o644))
	if err == nil {
		// The format tool runs for only a few seconds, so the JVM's optimizing compiler would not pay off.
		err = n.command(ctx, diagnostics, append([]string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
			"kafka.tools.StorageTool", "format", "--cluster-id", clusterID, "--config", n.File()}, more...)).Run()
	}
	if err != nil {
		return fmt.Errorf("format node %d: %w", n.ID, err)
	}
	return nil
}

// Broker returns the command that runs the formatted node.
func (n *Node) Broker(ctx context.Context, diagnostics io.Writer) *exec.Cmd {
	return n.command(ctx, diagnostics, append(slices.Clone(javaFlags), "kafka.Kafka", n.File()))
}

// Exec formats the node unless an earlier call has done so, and replaces this process with the node. Signals to this
// process then reach the JVM, and the kernel kills the JVM if the parent dies. Exec returns only with an error.
func (n *Node) Exec(ctx context.Context, diagnostics io.Writer) error {
	if _, err := os.Stat(filepath.Join(n.Dir, "data", "meta.properties")); errors.Is(err, fs.ErrNotExist) {
		if err := n.Format(ctx, diagnostics); err != nil {
			return err
		}
	}
	// The signal for the parent's death belongs to a thread, and only the calling thread survives the exec.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if _, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(syscall.SIGKILL),
		0); errno != 0 {
		return fmt.Errorf("tie node %d to its parent: %w", n.ID, errno)
	}
	return fmt.Errorf("run %s: %w", n.Java, syscall.Exec(n.Java, n.Broker(ctx, nil).Args, os.Environ()))
}

// command returns the command for one of Kafka's Java programs. The kernel kills the Java process if its parent dies.
func (n *Node) command(ctx context.Context, diagnostics io.Writer, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, n.Java, append([]string{"-cp", filepath.Join(n.Home, "libs", "*")}, args...)...)
	cmd.Stderr = diagnostics
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	return cmd
}
