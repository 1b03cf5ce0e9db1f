package conformance

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/engine/metadata"
	"dyno/internal/access"
	"dyno/internal/proc"
	"dyno/internal/simtest"
	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// kind describes a cluster on which scenarios run.
type kind struct {
	nodes   int
	secured bool
}

var kinds = []kind{{1, false}, {3, false}, {1, true}}

func (k kind) String() string {
	if k.secured {
		return "secured"
	}
	return fmt.Sprint(k.nodes, " nodes")
}

// superUser is the principal of all clients of the plaintext listener, which include the workers and Kafka's own nodes.
const superUser = "User:ANONYMOUS"

// startDyno starts a cluster in this process, on memory disks.
func startDyno(t *simtest.T, k kind) *cluster {
	t.IsolatePools()
	nodes := k.nodes
	c, running, errs := &cluster{network: t.Net.DialContext}, make([]*engine.Node, nodes), make([]error, nodes)
	var peers []engine.Peer
	for i := range nodes {
		peers = append(peers, engine.Peer{Node: ids.NodeID(i + 1), Raft: t.FreeAddr()})
		c.brokers = append(c.brokers, t.FreeAddr())
	}
	broker := maps.Clone(settings) // Package kafkapeer adds the same two settings for Kafka.
	broker["default.replication.factor"], broker["min.insync.replicas"] = strconv.Itoa(nodes), strconv.Itoa(nodes/2+1)
	var starting sync.WaitGroup
	for i, peer := range peers {
		starting.Go(func() {
			cfg := engine.Config{
				DataDir: "data", FS: vfs.NewMem(1), Peers: peers, Broker: broker, Log: slog.New(slog.DiscardHandler),
				KafkaAddr: c.brokers[i], RaftAddr: peer.Raft, AdminAddr: "127.0.0.1:0", Network: &t.Net,
				WAL:      engine.WALConfig{SegmentBytes: 8 << 20, BudgetBytes: 1 << 30},
				Gossip:   engine.GossipConfig{NewsInterval: 20 * time.Millisecond},
				Timeouts: engine.TimeoutsWAN, // A busy machine must not cause elections.
			}
			if k.secured {
				c.sasl = t.FreeAddr()
				secureDyno(&cfg, c.sasl)
			}
			if errs[i] = engine.Format(cfg.FS, cfg.DataDir, "conformance", peer.Node); errs[i] == nil {
				running[i], errs[i] = engine.Open(cfg)
			}
		})
	}
	starting.Wait()
	t.Cleanup(func() {
		var closing sync.WaitGroup
		for _, n := range running {
			if n != nil {
				closing.Go(func() { must(t, n.Close()) })
			}
		}
		closing.Wait()
	})
	must(t, errors.Join(errs...))
	must(t, poll(t.Context(), func() error {
		_, err := running[0].Upgrade(t.Context())
		for _, n := range running {
			if level := n.ClusterStatus().Level; level != metadata.LevelNewest {
				err = errors.Join(err, fmt.Errorf("the cluster has level %d", level))
			}
		}
		return err
	}))
	createUsers(t, c)
	return c
}

func secureDyno(cfg *engine.Config, sasl string) {
	cfg.Peers, cfg.RaftAddr = nil, ""
	cfg.Listeners = []engine.Listener{{Name: "SASL_PLAINTEXT", Addr: sasl, Mechanisms: access.Mechanisms}}
	cfg.Security = engine.SecurityConfig{
		Authorization: engine.AuthorizationEnforce, SuperUsers: []string{superUser}, SessionLifetime: time.Hour,
		AdminTLS: &tls.Config{}, // No scenario uses the admin port, so it needs no certificate.
	}
}

// securedKafka returns the settings of a secured Kafka node. The SASL listener has the port after the plaintext port.
func securedKafka(port int) map[string]string {
	const security, jaas = "org.apache.kafka.common.security.", "listener.name.sasl_plaintext.%s.sasl.jaas.config"
	plain := security + "plain.PlainLoginModule required"
	for user := range users {
		plain += fmt.Sprintf(" user_%s=%q", user, password)
	}
	return map[string]string{
		"listeners": fmt.Sprintf("PLAINTEXT://127.0.0.1:%d,SASL_PLAINTEXT://127.0.0.1:%d,CONTROLLER://127.0.0.1:%d",
			port, port+1, port+100),
		"listener.security.protocol.map":   "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
		"authorizer.class.name":            "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"connections.max.reauth.ms":        fmt.Sprint(time.Hour.Milliseconds()),
		"super.users":                      superUser,
		"sasl.enabled.mechanisms":          strings.Join(access.Mechanisms, ","),
		fmt.Sprintf(jaas, "plain"):         plain + ";",
		fmt.Sprintf(jaas, "scram-sha-256"): security + "scram.ScramLoginModule required;",
		fmt.Sprintf(jaas, "scram-sha-512"): security + "scram.ScramLoginModule required;",
	}
}

// createUsers gives each user of a secured cluster a SCRAM credential, against which dyno also checks a PLAIN login.
func createUsers(t testing.TB, c *cluster) {
	if c.sasl == "" {
		return
	}
	w, err := c.newWorker(t.Context())
	must(t, err)
	defer w.Close()
	req := &kmsg.AlterUserSCRAMCredentialsRequest{}
	for user := range users {
		cr := access.Credential{Mechanism: access.SCRAM256, Iterations: access.IterationsMin, Salt: []byte(user)}
		req.Upsertions = append(req.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{Name: user,
			Mechanism: 1, Iterations: access.IterationsMin, Salt: cr.Salt, SaltedPassword: cr.Salted(password)})
	}
	_, err = ask[*kmsg.AlterUserSCRAMCredentialsResponse](w, 1, req)
	must(t, err)
}

// startKafka starts a cluster with dyno-peers, which takes Kafka from KAFKA_HOME.
func startKafka(t *testing.T, k kind) *cluster {
	c, port, all := &cluster{network: new(net.Dialer).DialContext}, freePorts(t, k.nodes+1), maps.Clone(settings)
	all["transaction.state.log.replication.factor"] = strconv.Itoa(k.nodes)
	all["transaction.state.log.min.isr"] = strconv.Itoa(k.nodes/2 + 1)
	all["transaction.abort.timed.out.transaction.cleanup.interval.ms"] = "1000" // as in dyno
	// A busy machine must not cause elections.
	all["broker.session.timeout.ms"], all["controller.quorum.fetch.timeout.ms"] = "120000", "20000"
	if k.secured {
		c.sasl = fmt.Sprint("127.0.0.1:", port+1)
		maps.Copy(all, securedKafka(port))
	}
	args := []string{"kafka", "up", "--nodes", strconv.Itoa(k.nodes), "--data", t.TempDir(), "--json",
		"--kafka-port", strconv.Itoa(port)}
	for key, value := range all {
		args = append(args, "--set", key+"="+value)
	}
	log, err := os.Create(t.TempDir() + "/kafka.log")
	must(t, err)
	cmd := exec.Command(*peersProgram, args...)
	cmd.Stderr, cmd.SysProcAttr = log, &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	out, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_, _ = cmd.Wait(), log.Close()
	})
	line, err := bufio.NewReader(out).ReadBytes('\n')
	if err != nil {
		text, _ := os.ReadFile(log.Name())
		t.Fatalf("Kafka did not start: %s", text[max(0, len(text)-2000):])
	}
	var up struct{ Bootstrap string }
	must(t, json.Unmarshal(line, &up))
	c.brokers = strings.Split(up.Bootstrap, ",")
	createUsers(t, c)
	return c
}

// freePorts returns the first port of a Kafka cluster, whose controllers listen 100 ports higher.
func freePorts(t *testing.T, nodes int) int {
	first, err := proc.FreePorts(21000, nodes)
	must(t, err)
	return first
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
