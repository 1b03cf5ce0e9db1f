package engine

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"dyno/engine/ids"
	"dyno/internal/access"
	"dyno/wal/vfs"
)

// as returns the options of a client that logs in on the listener "secure" of the given nodes.
func as(user string, nodes ...Config) []kgo.Opt {
	var seeds []string
	for _, cfg := range nodes {
		seeds = append(seeds, cfg.Listeners[0].Addr)
	}
	return []kgo.Opt{kgo.SeedBrokers(seeds...), kgo.SASL(scram.Auth{User: user, Pass: "secret"}.AsSha512Mechanism())}
}

func addSecureListener(t *testing.T, cfg *Config) {
	cfg.Listeners = []Listener{{Name: "secure", Addr: freeAddr(t), Mechanisms: access.Mechanisms}}
}

func enforce(cfg *Config) {
	cfg.Security = SecurityConfig{Authorization: AuthorizationEnforce, SuperUsers: []string{"User:root"},
		AdminTLS: &tls.Config{}}
}

func setUser(t *testing.T, admin *kadm.Client, user, password string) {
	t.Helper()
	altered, err := admin.AlterUserSCRAMs(testCtx(t), nil,
		[]kadm.UpsertSCRAM{{User: user, Mechanism: kadm.ScramSha512, Iterations: 4096, Password: password}})
	if err = errors.Join(err, altered.Error()); err != nil {
		t.Fatal(err)
	}
}

func createACLs(t *testing.T, admin *kadm.Client, acls *kadm.ACLBuilder) {
	t.Helper()
	results, err := admin.CreateACLs(testCtx(t), acls)
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func annOn(topics ...string) *kadm.ACLBuilder {
	return kadm.NewACLs().Allow("User:ann").AllowHosts("*").Topics(topics...).
		Operations(kadm.OpRead, kadm.OpWrite).ResourcePatternType(kadm.ACLPatternLiteral)
}

// roll restarts the nodes one at a time with changed settings, and waits for progress of the producer in between.
func (c *testCluster) roll(p *backgroundProducer, change func(*Config)) {
	c.t.Helper()
	for _, id := range c.all() {
		_ = c.nodes[id-1].Drain(c.ctx()) // An incomplete drain only delays the producer.
		c.stop(id)
		change(&c.cfg[id-1])
		c.start(id)
		c.awaitHealthy("t")
		p.awaitMore(20)
	}
}

// TestMoveToSecurity follows docs/security.md for a running cluster. Producers keep writing throughout, and no record
// is lost or duplicated.
func TestMoveToSecurity(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ca, c := testCA(t), newTestCluster(t, 3)
		c.awaitNewestLevel()
		c.topic("t", 3, 3)
		setUser(t, kadm.NewClient(c.client()), "root", "secret")
		setUser(t, kadm.NewClient(c.client()), "ann", "secret")

		p := c.startProducer("t", 0)
		c.roll(p, func(cfg *Config) {
			addSecureListener(t, cfg)
			cfg.PeerTLS = ca.config(t)
			cfg.Security = SecurityConfig{Authorization: AuthorizationAudit, PeerPlaintext: true}
		})
		createACLs(t, kadm.NewClient(c.client()), annOn("t"))
		sent := p.stop()
		if !slices.ContainsFunc(c.nodes, func(n *Node) bool { return n.guard.Stats().Denials > 0 }) {
			t.Error("the audit has not reported the anonymous producer")
		}

		c.options = as("ann", c.cfg...)
		p = c.startProducer("t", sent)
		c.roll(p, func(cfg *Config) {
			enforce(cfg)
			cfg.KafkaAddr = ""
		})
		c.consume("t", p.stop())
	})
}

// Users, ACLs and quotas survive a power cut of all nodes, reach a node that joins, and are revoked on every node.
func TestAccessIsReplicated(t *testing.T) {
	simulate(t, func(t *testing.T) {
		ca := testCA(t)
		c := newTestCluster(t, 3, func(cfg *Config) {
			addSecureListener(t, cfg)
			enforce(cfg)
			cfg.PeerTLS = ca.config(t)
			cfg.Security.SuperUsers = []string{"User:ANONYMOUS"} // the clients of the plaintext listener
		})
		c.awaitNewestLevel()
		c.topic("t", 3, 3)
		admin := kadm.NewClient(c.client())
		setUser(t, admin, "ann", "secret")
		createACLs(t, admin, annOn(append(numbered(300, 8), "t")...)) // takes several records
		if _, err := c.nodes[0].meta.SaveSnapshot(c.ctx()); err != nil {
			t.Fatal(err)
		}
		if _, err := admin.AlterClientQuotas(c.ctx(), []kadm.AlterClientQuotaEntry{{
			Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new("ann")}},
			Ops:    []kadm.AlterClientQuotaOp{{Key: access.FetchRate, Value: 1 << 30}}}}); err != nil {
			t.Fatal(err)
		}
		c.powerCut(c.all()...)
		c.start(c.all()...)
		id := c.formatNode(1)
		addSecureListener(t, &c.cfg[id-1])
		if err := c.nodes[0].AddNode(c.ctx(), id); err != nil {
			t.Fatal(err)
		}
		c.start(id)
		for _, n := range c.nodes {
			if p := n.guard.Policy(); p.Credentials.Len() != 1 || p.ACLs.Len() != 2*301 || p.Quotas.Len() != 1 {
				t.Errorf("node %d: %v, %d ACLs, %v", n.ID(), p.Credentials, p.ACLs.Len(), p.Quotas)
			}
		}
		ann := c.newProducer(append(as("ann", c.cfg[id-1]), kgo.DefaultProduceTopic("t"))...)
		if err := ann.ProduceSync(c.ctx(), kgo.StringRecord("allowed")).FirstErr(); err != nil {
			t.Fatal(err)
		}
		until(t, "the client gets the addresses of its own listener", func() bool {
			brokers, _ := kadm.NewClient(ann).ListBrokers(c.ctx())
			return len(brokers) == 4 && !slices.ContainsFunc(brokers, func(b kadm.BrokerDetail) bool {
				return fmt.Sprint(b.Host, ":", b.Port) != c.cfg[b.NodeID-1].Listeners[0].Addr
			})
		})
		if _, err := admin.DeleteACLs(c.ctx(), annOn("t")); err != nil {
			t.Fatal(err)
		}
		for _, n := range c.nodes {
			until(t, "the node has applied the deletion", func() bool { return n.guard.Policy().ACLs.Len() == 2*300 })
		}
		wantErr(t, "produce", ann.ProduceSync(c.ctx(), kgo.StringRecord("x")).FirstErr(), kerr.TopicAuthorizationFailed)
	})
}

// A listener that only one node has still serves changes, as the recovery of a lost password needs. Its clients are
// told neither the other nodes nor the leaders on those nodes.
func TestListenerOfOneNode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		c := newTestCluster(t, 3)
		c.awaitNewestLevel()
		id := c.nodes[0].meta.Controller()%3 + 1
		c.stop(id)
		c.cfg[id-1].Listeners = []Listener{{Name: "rescue", Addr: freeAddr(t)}}
		c.start(id)
		c.createTopicOn("elsewhere", id%3+1)
		rescue := kadm.NewClient(c.client(kgo.SeedBrokers(c.cfg[id-1].Listeners[0].Addr)))
		until(t, "the leader on another node is hidden", func() bool {
			m, err := rescue.Metadata(c.ctx(), "elsewhere")
			return err == nil && len(m.Brokers) == 1 && m.Controller == int32(id) &&
				errors.Is(m.Topics["elsewhere"].Partitions[0].Err, kerr.ListenerNotFound)
		})
		setUser(t, rescue, "root", "new")
	})
}

// secureNode starts a single node that enforces ACLs. dyno format has given it the superuser root.
func secureNode(t *testing.T, disk vfs.FS, dir string) (*Node, Config) {
	t.Helper()
	cfg := testConfig(t, disk)
	cfg.DataDir, cfg.KafkaAddr = dir, ""
	addSecureListener(t, &cfg)
	enforce(&cfg)
	if err := FormatWithUser(disk, dir, "bed", 1, "root", "secret"); err != nil && !errors.Is(err, ErrFormatted) {
		t.Fatal(err)
	}
	n, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = n.Close() })
	return n, cfg
}

func login(t *testing.T, user string, cfg Config, opts ...kgo.Opt) *kgo.Client {
	return newClient(t, append(as(user, cfg), opts...)...)
}

// The user from dyno format can log in, and is stored only once. No file has the password or is world-readable.
func TestFirstUser(t *testing.T) {
	simulate(t, func(t *testing.T) {
		dir := filepath.Join(t.TempDir(), "data")
		n, cfg := secureNode(t, vfs.OS(), dir)
		setUser(t, kadm.NewClient(login(t, "root", cfg)), "root", "changed")
		// An older dyno gave the directory this mode.
		if err := errors.Join(n.Close(), os.Chmod(filepath.Join(dir, "wal"), 0o755)); err != nil {
			t.Fatal(err)
		}
		n, cfg = secureNode(t, vfs.OS(), dir)
		wantErr(t, "the old password", login(t, "root", cfg).Ping(testCtx(t)), kerr.SaslAuthenticationFailed)
		if err := errors.Join(n.Close(), filepath.Walk(dir, func(path string, info os.FileInfo, err error) error {
			content, _ := os.ReadFile(path)
			if err == nil && (info.Mode()&0o007 != 0 || strings.Contains(string(content), "secret") ||
				strings.Contains(info.Name(), "user")) {
				t.Errorf("%s with mode %v exposes a secret", path, info.Mode())
			}
			return err
		})); err != nil {
			t.Fatal(err)
		}
	})
}

// A subscription by regular expression gets only the topics that the member may describe, even if another member of the
// group may describe more.
func TestRegexSkipsForbiddenTopics(t *testing.T) {
	simulate(t, func(t *testing.T) {
		n, cfg := secureNode(t, vfs.NewMem(1), testDir)
		root := login(t, "root", cfg)
		admin := kadm.NewClient(root)
		setUser(t, admin, "ann", "secret")
		if _, err := admin.CreateTopics(testCtx(t), 4, 1, nil, "t-open", "t-closed"); err != nil {
			t.Fatal(err)
		}
		createACLs(t, admin, annOn("t-open").Groups("g"))
		type member struct {
			*kgo.Client
			req    *kmsg.ConsumerGroupHeartbeatRequest
			topics []string
		}
		members := []*member{{Client: root}, {Client: login(t, "ann", cfg)}}
		beat := func() {
			for i, m := range members {
				if m.req == nil {
					m.req = &kmsg.ConsumerGroupHeartbeatRequest{Group: "g", MemberID: fmt.Sprint(i),
						RebalanceTimeoutMillis: 60_000, SubscribedTopicRegex: new("t-.*"),
						Topics: []kmsg.ConsumerGroupHeartbeatRequestTopic{}}
				}
				resp, err := m.req.RequestWith(testCtx(t), m)
				if err != nil || resp.ErrorCode != 0 {
					continue // The coordinator is still loading.
				}
				m.req.MemberEpoch, m.req.Topics, m.topics = resp.MemberEpoch, m.req.Topics[:0], nil
				for _, a := range resp.Assignment.Topics {
					name, _ := n.access.TopicName(ids.TopicID(a.TopicID))
					m.topics = append(m.topics, name)
					m.req.Topics = append(m.req.Topics,
						kmsg.ConsumerGroupHeartbeatRequestTopic{TopicID: a.TopicID, Partitions: a.Partitions})
				}
			}
		}
		until(t, "ann has only the open topic", func() bool {
			if beat(); slices.Contains(members[1].topics, "t-closed") {
				t.Fatal("ann was assigned a forbidden topic")
			}
			return slices.Equal(members[1].topics, []string{"t-open"}) && slices.Contains(members[0].topics, "t-closed")
		})
		if _, err := admin.DeleteACLs(testCtx(t), annOn("t-open")); err != nil {
			t.Fatal(err)
		}
		until(t, "ann has lost the topic", func() bool { beat(); return len(members[1].topics) == 0 })
	})
}

func TestInsecureConfigsAreRefused(t *testing.T) {
	simulate(t, func(t *testing.T) {
		for want, spoil := range map[string]func(*Config){
			"needs admin_tls":         func(c *Config) { c.Security.AdminTLS = nil },
			"needs peer_tls":          func(c *Config) { c.PeerTLS = nil },
			"must be false":           func(c *Config) { c.Security.PeerPlaintext = true },
			"at least one superuser":  func(c *Config) { c.Security.SuperUsers = nil },
			"want User:NAME":          func(c *Config) { c.Security.SuperUsers = []string{"root"} },
			`authorization "on"`:      func(c *Config) { c.Security.Authorization = "on" },
			`mechanism "GSSAPI"`:      func(c *Config) { c.Listeners[0].Mechanisms = []string{"GSSAPI"} },
			"has the same name":       func(c *Config) { c.Listeners = append(c.Listeners, c.Listeners[0]) },
			"needs an advertised":     func(c *Config) { c.Listeners[0].Addr = "0.0.0.0:9093" },
			"the form host:port":      func(c *Config) { c.Listeners[0].Advertised = "a:http" },
			"advertised_kafka needs ": func(c *Config) { c.AdvertisedKafka = "a:1" },
		} {
			cfg := Config{DataDir: testDir, FS: vfs.NewMem(1), Peers: []Peer{{Node: 1, Raft: "a:1"}}}
			cfg.Network, cfg.PeerTLS = networkOf(t), &tls.Config{}
			addSecureListener(t, &cfg)
			enforce(&cfg)
			spoil(&cfg)
			if _, err := Open(cfg); !errors.Is(err, ErrConfig) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
		}
	})
}

func TestWarnIfOpen(t *testing.T) {
	warnings := func(set func(*Config)) int {
		var log strings.Builder
		cfg := Config{KafkaAddr: "0.0.0.0:1", AdminAddr: "10.0.0.1:2"}
		set(&cfg)
		n := Node{cfg: cfg, logger: slog.New(slog.NewTextHandler(&log, nil)),
			guard: access.NewGuard(access.Config{Mode: cfg.Security.Authorization})}
		n.warnIfOpen()
		return strings.Count(log.String(), "level=WARN")
	}
	open, enforced := warnings(func(*Config) {}), warnings(enforce)
	local := warnings(func(c *Config) { c.KafkaAddr, c.AdminAddr = "localhost:1", "[::1]:2" })
	if open != 2 || enforced != 0 || local != 0 {
		t.Errorf("%d warnings without security, %d with security, and %d on loopback", open, enforced, local)
	}
}
