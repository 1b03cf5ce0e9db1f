package localcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"dyno/cmd/internal/exitcode"
	"dyno/cmd/internal/nodeconfig"
	"dyno/engine"
	"dyno/wal/vfs"
)

func mustPrepare(t *testing.T, c Config) (clusterID string, nodes []nodeDir) {
	t.Helper()
	clusterID, nodes, err := c.prepare()
	if err != nil {
		t.Fatal(err)
	}
	return clusterID, nodes
}

func wantUsageError(t *testing.T, c Config) {
	t.Helper()
	if _, _, err := c.prepare(); exitcode.Of(err) != exitcode.Usage {
		t.Errorf("%+v: got %v, want a usage error", c, err)
	}
}

// TestUpKeepsSettings checks that settings added to node.yaml survive the next start, even with other ports.
func TestUpKeepsSettings(t *testing.T) {
	dir := t.TempDir()
	id, nodes := mustPrepare(t, Config{Dir: dir, Nodes: 1, KafkaPort: 20000})
	n := nodes[0]
	n.file.Rack, n.file.Broker = "r7", map[string]string{"num.partitions": "3"}
	if err := n.file.Write(n.config); err != nil {
		t.Fatal(err)
	}
	again, nodes := mustPrepare(t, Config{Dir: dir, Nodes: 1, KafkaPort: 21000})
	f, err := nodeconfig.Read(nodes[0].config)
	if err != nil {
		t.Fatal(err)
	}
	if again != id || f.Rack != "r7" || f.Broker["num.partitions"] != "3" ||
		f.Kafka != "127.0.0.1:21000" || f.Admin != "127.0.0.1:21200" {
		t.Errorf("cluster %s became %s with %+v", id, again, f)
	}
	wantUsageError(t, Config{Dir: dir, Nodes: 2, KafkaPort: 21000})
}

// TestUpLeases checks that a cluster keeps the leases that it was created with, and cannot enable them later.
func TestUpLeases(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	for range 2 {
		for _, leases := range []bool{true, false} {
			mustPrepare(t, Config{Dir: dir, Nodes: 2, KafkaPort: 20000, Leases: leases})
		}
		for _, n := range []string{"node-1", "node-2"} {
			if m, err := engine.ReadMeta(vfs.OS(), filepath.Join(dir, n, "data")); err != nil || !m.Leases {
				t.Errorf("%s: %+v, %v", n, m, err)
			}
		}
	}
	mustPrepare(t, Config{Dir: other, Nodes: 1, KafkaPort: 20000})
	wantUsageError(t, Config{Dir: other, Nodes: 1, KafkaPort: 20000, Leases: true})
}

// TestUpSettings checks that a settings file applies to every node, that a flag overrides the file, and that the
// addresses override both. A later start without the file and the flag keeps the settings.
func TestUpSettings(t *testing.T) {
	dir := t.TempDir()
	common := filepath.Join(t.TempDir(), "common.yaml")
	const text = "kafka: 10.0.0.1:1\nrack: r7\ntransport: tcp\nbroker: {num.partitions: \"3\"}\n"
	if err := os.WriteFile(common, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	for _, c := range []Config{{ConfigFile: common, Transport: "grpc"}, {}} {
		c.Dir, c.Nodes, c.KafkaPort = dir, 2, 20000
		_, nodes := mustPrepare(t, c)
		for i, n := range nodes {
			f, err := nodeconfig.Read(n.config)
			if err != nil {
				t.Fatal(err)
			}
			if f.Transport != "grpc" || f.Rack != "r7" || f.Broker["num.partitions"] != "3" ||
				f.Broker[replicationKey] != "2" || f.NodeID != int32(i+1) ||
				f.Kafka != fmt.Sprint("127.0.0.1:", 20000+i) || len(f.Peers) != 2 {
				t.Errorf("%+v: node %d: %+v", c, i+1, f)
			}
		}
	}
	wantUsageError(t, Config{Dir: dir, Nodes: 2, KafkaPort: 20000, Transport: "quic"})
	wantUsageError(t, Config{Dir: dir, Nodes: 2, KafkaPort: 20000, ConfigFile: filepath.Join(dir, "none.yaml")})
}

func TestConfigNamesGeneratedCertificates(t *testing.T) {
	t.Chdir(t.TempDir())
	config := func(ca string) Config {
		text := "listeners: [{name: tls, protocol: SSL, listen: '127.0.0.1:20500', cert: c/security/server.pem, " +
			"key: c/security/server.key, client_ca: c/security/" + ca + "}]\n" +
			"admin_tls: {cert: c/security/server.pem, key: c/security/server.key}"
		if err := os.WriteFile("node.yaml", []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return Config{Dir: "c", Nodes: 1, KafkaPort: 20000, Secure: true, ConfigFile: "node.yaml"}
	}
	if _, nodes := mustPrepare(t, config("ca.pem")); len(nodes[0].file.Listeners) != 2 {
		t.Errorf("the listeners are %+v", nodes[0].file.Listeners)
	}
	wantUsageError(t, config("missing.pem"))
}
