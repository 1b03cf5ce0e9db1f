package kafkapeer

import (
	"fmt"
	"path/filepath"
	"strings"

	"dyno/bench/peers/internal/kafkanode"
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

const (
	host             = "127.0.0.1"
	controllerOffset = 100
)

// node describes the node with the given id. Its settings are those of the durability policy and of c.Secure, followed
// by c.Settings.
func (c *Config) node(id int, java string) *kafkanode.Node {
	n := &kafkanode.Node{Java: java, Home: c.Home, Dir: filepath.Join(c.Dir, fmt.Sprintf("node-%d", id)), ID: id,
		Client: fmt.Sprintf("%s:%d", host, c.Port+id-1)}
	for i := range c.Nodes {
		n.Controllers = append(n.Controllers, fmt.Sprintf("%s:%d", host, c.Port+i+controllerOffset))
	}
	var lines []string
	if c.Flush == FlushAlways {
		lines = append(lines, "log.flush.interval.messages=1")
	}
	if c.Secure {
		lines = append(lines, c.secureSettings(c.Port+id-1)...) // Its line "listeners" overrides the earlier line.
	}
	n.Settings = strings.Join(append(lines, c.Settings), "\n")
	return n
}
