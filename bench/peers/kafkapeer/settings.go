package kafkapeer

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"dyno/loadgen"
)

// These flush policies determine when a broker's data is durable.
const (
	FlushAlways  = "always"  // durable before each acknowledgement, with flush.messages=1
	FlushDefault = "default" // Kafka's default: durable after the kernel's write-back
)

// Config configures a Kafka cluster.
type Config struct {
	Home  string // Kafka directory, which has the jars in libs/
	Dir   string // new or empty directory; each node gets a subdirectory
	Nodes int
	Port  int // first node's client port; controller ports are 100 higher
	Flush string
	// Secure selects the security settings of `dyno up --secure`. The brokers then also use ports that are 200 higher.
	Secure bool
	// Settings holds additional lines for each node's server.properties. Each line has the form KEY=VALUE and ends with
	// a newline. These lines override the default lines.
	Settings string
}

// Validate checks the configuration before anything is started. Error: loadgen.ErrUsage.
func (c *Config) Validate() error {
	switch {
	case c.Flush != FlushAlways && c.Flush != FlushDefault:
		return fmt.Errorf("%w: --flush %s: want %s or %s", loadgen.ErrUsage, c.Flush, FlushAlways, FlushDefault)
	case c.Dir == "" || c.Nodes < 1 || c.Port < 1:
		return fmt.Errorf("%w: --data, --nodes and --kafka-port are required", loadgen.ErrUsage)
	}
	for line := range strings.Lines(c.Settings) {
		if key, _, ok := strings.Cut(line, "="); !ok || key == "" {
			return fmt.Errorf("%w: --set %q: want KEY=VALUE", loadgen.ErrUsage, strings.TrimSpace(line))
		}
	}
	_, err := Version(c.Home)
	return err
}

// Version returns the version of the Kafka distribution in home. Error: loadgen.ErrUsage.
func Version(home string) (string, error) {
	const way = "set KAFKA_HOME to the directory of an unpacked Apache Kafka, 4.0 or later (kafka.apache.org/downloads)"
	if home == "" {
		return "", fmt.Errorf("%w: no Apache Kafka: %s", loadgen.ErrUsage, way)
	}
	found, err := filepath.Glob(filepath.Join(home, "libs", "kafka-server-common-*.jar"))
	if err != nil || len(found) != 1 {
		return "", fmt.Errorf("%w: no Apache Kafka in %s: %s", loadgen.ErrUsage, home, way)
	}
	name := strings.TrimSuffix(filepath.Base(found[0]), ".jar")
	return strings.TrimPrefix(name, "kafka-server-common-"), nil
}

// java returns the path of the Java launcher. Error: loadgen.ErrUsage.
func java() (string, error) {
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

// javaFlags are the heap and JVM flags of Kafka's own bin/kafka-server-start.sh and kafka-run-class.sh.
var javaFlags = []string{
	"-Xmx1G", "-Xms1G", "-server", "-XX:+UseG1GC", "-XX:MaxGCPauseMillis=20",
	"-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent", "-Djava.awt.headless=true",
}

const (
	host             = "127.0.0.1"
	controllerOffset = 100
)

// settings returns the server.properties of a node. It has the settings that the cluster size and the durability policy
// require, followed by c.Settings. All other settings keep Kafka's defaults.
func (c *Config) settings(id int) string {
	var voters []string
	for n := range c.Nodes {
		voters = append(voters, fmt.Sprintf("%d@%s:%d", n+1, host, c.Port+n+controllerOffset))
	}
	port := c.Port + id - 1
	lines := []string{
		"process.roles=broker,controller",
		fmt.Sprintf("node.id=%d", id),
		"controller.quorum.voters=" + strings.Join(voters, ","),
		fmt.Sprintf("listeners=PLAINTEXT://%s:%d,CONTROLLER://%s:%d", host, port, host, port+controllerOffset),
		"controller.listener.names=CONTROLLER",
		"log.dirs=" + filepath.Join(c.nodeDir(id), "data"),
		fmt.Sprintf("default.replication.factor=%d", c.Nodes),
		fmt.Sprintf("min.insync.replicas=%d", c.Nodes/2+1),
		fmt.Sprintf("offsets.topic.replication.factor=%d", c.Nodes),
	}
	if c.Flush == FlushAlways {
		lines = append(lines, "log.flush.interval.messages=1")
	}
	if c.Secure {
		lines = append(lines, c.secureSettings(port)...) // The later line "listeners" overrides the earlier line.
	}
	return strings.Join(lines, "\n") + "\n" + c.Settings
}

func (c *Config) nodeDir(id int) string { return filepath.Join(c.Dir, fmt.Sprintf("node-%d", id)) }
func (c *Config) file(id int) string    { return filepath.Join(c.nodeDir(id), "server.properties") }
func (c *Config) addr(id int) string    { return fmt.Sprintf("%s:%d", host, c.Port+id-1) }
