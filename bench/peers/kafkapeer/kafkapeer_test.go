package kafkapeer

import (
	"crypto/tls"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dyno/loadgen"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakeHome returns a directory that looks like a Kafka distribution.
func fakeHome(t *testing.T) string {
	t.Helper()
	home := t.TempDir()
	if err := os.Mkdir(filepath.Join(home, "libs"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(home, "libs", "kafka-server-common-4.1.0.jar"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	return home
}

func TestConfig(t *testing.T) {
	home := fakeHome(t)
	if v, err := Version(home); v != "4.1.0" || err != nil {
		t.Errorf("%s, %v", v, err)
	}
	good := Config{Home: home, Dir: "d", Nodes: 3, Port: 9092, Flush: FlushAlways}
	if err := good.Validate(); err != nil {
		t.Error(err)
	}
	for word, spoil := range map[string]func(*Config){
		"set KAFKA_HOME":     func(c *Config) { c.Home = "" },
		"no Apache Kafka in": func(c *Config) { c.Home = t.TempDir() },
		"--flush now":        func(c *Config) { c.Flush = "now" }, "--data": func(c *Config) { c.Dir = "" },
		"--nodes":   func(c *Config) { c.Nodes = 0 },
		`--set "x"`: func(c *Config) { c.Settings = "x\n" },
	} {
		bad := good
		spoil(&bad)
		if err := bad.Validate(); !errors.Is(err, loadgen.ErrUsage) || !strings.Contains(err.Error(), word) {
			t.Errorf("%s: %v", word, err)
		}
	}
}

// A node's settings list the other nodes, and enable fsync only on request.
func TestSettings(t *testing.T) {
	c := Config{Dir: "/d", Nodes: 3, Port: 9092, Flush: FlushAlways}
	for _, want := range []string{"controller.quorum.voters=1@127.0.0.1:9192,2@127.0.0.1:9193,3@127.0.0.1:9194\n",
		"node.id=2\n",
		"listeners=PLAINTEXT://127.0.0.1:9093,CONTROLLER://127.0.0.1:9193\n", "min.insync.replicas=2\n",
		"log.dirs=/d/node-2/data\n", "log.flush.interval.messages=1\n"} {
		if got := c.node(2, "").Properties(); !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
	c.Settings = "min.insync.replicas=3\n"
	if got := c.node(2, "").Properties(); !strings.HasSuffix(got, "\nmin.insync.replicas=3\n") {
		t.Errorf("a setting of the caller is not the last line, so it overrides nothing:\n%s", got)
	}
	if c.Flush = FlushDefault; strings.Contains(c.node(2, "").Properties(), "flush") {
		t.Error("the default flush policy sets a flush interval")
	}
}

// A secure node has no plaintext listener, and its settings name a key store but contain no password.
func TestSecureSettings(t *testing.T) {
	c := Config{Dir: t.TempDir(), Nodes: 3, Port: 9092, Flush: FlushDefault, Secure: true}
	if _, err := c.createSecrets(); err != nil {
		t.Fatal(err)
	}
	got := map[string]string{} // As in Kafka, the last line with a key counts.
	for line := range strings.Lines(c.node(2, "").Properties()) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		got[key] = value
	}
	const want = "CLIENT://127.0.0.1:9093,CONTROLLER://127.0.0.1:9193,PEER://127.0.0.1:9293"
	if got["listeners"] != want || strings.Contains(got["listener.security.protocol.map"], "PLAINTEXT") {
		t.Errorf("listeners %s, protocols %s", got["listeners"], got["listener.security.protocol.map"])
	}
	if _, err := tls.LoadX509KeyPair(got["ssl.keystore.location"], got["ssl.keystore.location"]); err != nil {
		t.Error(err)
	}
	password, err := os.ReadFile(c.secret("admin.password"))
	if err != nil || strings.Contains(c.node(2, "").Properties(), strings.TrimSpace(string(password))) {
		t.Errorf("the password is missing, or appears in the settings: %v", err)
	}
}

// Up returns an error if the Java program cannot run Kafka.
func TestBrokenJava(t *testing.T) {
	t.Setenv("JAVA_HOME", t.TempDir())
	cfg := Config{Home: fakeHome(t), Dir: t.TempDir(), Nodes: 1, Port: 9092, Flush: FlushDefault}
	if err := Up(t.Context(), cfg, io.Discard, io.Discard); err == nil ||
		!strings.Contains(err.Error(), "format node 1") {
		t.Errorf("%v", err)
	}
}
