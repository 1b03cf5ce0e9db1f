package engine

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/internal/sleep"
	"dyno/internal/tlsconn"
)

// trustSettles is enough time for a node to reload its files, to close connections, and to try a new certificate.
const trustSettles = 16 * time.Second

// pemFiles is a directory with the files of one port: ca.pem, own.pem and own.key.
type pemFiles struct {
	t   *testing.T
	dir string
}

func newCA(name string) *tlsconn.Certificate {
	return tlsconn.NewAuthority(name, time.Now().AddDate(1, 0, 0))
}

func issueBy(ca *tlsconn.Certificate) *tlsconn.Certificate {
	return ca.Issue(pkix.Name{CommonName: "holder"}, time.Now().AddDate(1, 0, 0))
}

func (f pemFiles) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f pemFiles) issue(ca *tlsconn.Certificate) { f.must(issueBy(ca).Write(f.dir + "/own")) }

func (f pemFiles) trust(cas ...*tlsconn.Certificate) {
	var text []byte
	for _, ca := range cas {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: ca.Pair().Leaf.Raw})...)
	}
	f.must(os.WriteFile(f.dir+"/ca.pem", text, 0o600))
}

// load writes the first files, and lets the node watch them for the given port.
func (f pemFiles) load(cfg *Config, port string, ca *tlsconn.Certificate) *tlsconn.Files {
	f.trust(ca)
	f.issue(ca)
	files, err := tlsconn.Load(f.dir+"/own.pem", f.dir+"/own.key", f.dir+"/ca.pem", cfg.Log)
	f.must(err)
	cfg.Security.Certificates = map[string]func() CertificatesInUse{port: files.InUse}
	return files
}

// rotation is a cluster under load whose peer CA is being replaced.
type rotation struct {
	healthCluster
	oldCA, newCA *tlsconn.Certificate
	files        []pemFiles
	logs         [3]logBuffer

	stopLoad func()
	sent     int           // valid after stopLoad
	slowest  time.Duration // the longest wait for an acknowledgement; valid after stopLoad
}

func startRotation(t *testing.T, set ...func(*Config)) *rotation {
	r := &rotation{oldCA: newCA("old"), newCA: newCA("new")}
	for range r.logs {
		r.files = append(r.files, pemFiles{t, t.TempDir()})
	}
	next := 0
	r.testCluster = newTestCluster(t, 3, append(set, func(cfg *Config) {
		cfg.Log, cfg.Gossip.NewsInterval = r.logs[next].logger(), 0
		files := r.files[next].load(cfg, "peer_tls", r.oldCA)
		files.Peer = true
		cfg.PeerTLS = tlsconn.Mutual(files.Current)
		next++
	})...)
	r.awaitNewestLevel()
	r.topic("t", 3, 3)
	r.awaitHealthy("t")
	cl := r.newProducer(kgo.DefaultProduceTopic("t"), kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	running, stop := context.WithCancel(t.Context())
	var producer sync.WaitGroup
	producer.Go(func() {
		for ; sleep.For(running, 30*time.Millisecond); r.sent++ {
			start := time.Now()
			if err := cl.ProduceSync(t.Context(), kgo.StringRecord(fmt.Sprint(r.sent))).FirstErr(); err != nil {
				t.Errorf("record %d: %v", r.sent, err)
			}
			r.slowest = max(r.slowest, time.Since(start))
		}
	})
	r.stopLoad = func() {
		stop()
		producer.Wait()
	}
	t.Cleanup(r.stopLoad)
	return r
}

func (r *rotation) wantLog(id ids.NodeID, texts ...string) {
	r.t.Helper()
	for _, text := range texts {
		if !r.logs[id-1].contains(text) {
			r.t.Errorf("the log of node %d lacks %q", id, text)
		}
	}
}

func (r *rotation) leaderEpochs() (epochs []int32) {
	topics, err := kadm.NewClient(r.client()).ListTopics(r.ctx(), "t")
	if err != nil {
		r.t.Fatal(err)
	}
	for _, p := range topics["t"].Partitions.Sorted() {
		epochs = append(epochs, p.LeaderEpoch)
	}
	return epochs
}

// finish checks that each record is stored once, and that no node has kept a closed connection.
func (r *rotation) finish() {
	r.stopLoad()
	r.consume("t", r.sent)
	nodes := slices.Clone(r.nodes)
	r.stop(r.all()...)
	pass(time.Second)
	for _, n := range nodes {
		if open := n.certificates.Trust("peer_tls").Tracked(); open != 0 {
			r.t.Errorf("node %d still tracks %d connections", n.ID(), open)
		}
	}
}

// The steps of docs/security.md replace all connections between the nodes. No leader may change, and clients must
// hardly notice.
func TestCARotationAsDocumented(t *testing.T) {
	for name, set := range map[string]func(*Config){
		"tcp":  func(cfg *Config) { cfg.PeerTransport = TransportTCP },
		"grpc": func(cfg *Config) { cfg.PeerTransport = TransportGRPC },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(t *testing.T) {
				r := startRotation(t, set)
				step := func(wait time.Duration, change func(pemFiles)) {
					for _, f := range r.files {
						change(f)
					}
					r.shows(wait, noProblems)
				}
				step(3*time.Second, func(f pemFiles) { f.trust(r.oldCA, r.newCA) })
				before := r.leaderEpochs()
				step(trustSettles, func(f pemFiles) { f.issue(r.newCA) })
				step(trustSettles, func(f pemFiles) { f.trust(r.newCA) })
				after := r.leaderEpochs()
				r.finish()
				if !slices.Equal(before, after) || r.slowest > 250*time.Millisecond {
					t.Errorf("the leader epochs went from %v to %v, and a record took %v", before, after, r.slowest)
				}
				for i := range r.logs {
					if r.logs[i].contains("no longer trusted") {
						t.Errorf("node %d has kept a connection of the old CA until the last step", i+1)
					}
				}
			})
		})
	}
}

// A node that restarts with its new certificate never renews one, but must still replace its connections in time.
func TestCARotationWithARestart(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := startRotation(t)
		r.stopLoad()
		for _, f := range r.files {
			f.trust(r.oldCA, r.newCA)
		}
		r.files[0].issue(r.newCA)
		pass(trustSettles)
		r.stop(1)
		r.start(1)
		pass(trustSettles)
		r.files[1].issue(r.newCA)
		r.files[2].issue(r.newCA)
		pass(trustSettles)
		r.files[0].trust(r.newCA)
		pass(trustSettles)
		if r.logs[0].contains("no longer trusted") {
			t.Error("node 1 has kept a connection of the old CA until the last step")
		}
	})
}

// A step that comes too early breaks no connection, and the status warns before a restart would fail.
func TestCARotationInTheWrongOrder(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := startRotation(t)
		r.files[1].trust(r.newCA)
		r.files[2].issue(r.newCA)
		r.shows(trustSettles, "degraded: certificate not reloaded", "Node 2: peer_tls", `of the CA "CN=old"`,
			"Node 3: peer_tls", `of the CA "CN=new"`)

		r.files[1].trust(r.oldCA, r.newCA)
		r.files[2].trust(r.oldCA, r.newCA)
		r.shows(trustSettles, "degraded: peer certificate not trusted",
			"Node 3: connect to node 1: the other side refuses this node's certificate")
		r.wantLog(1, "this node refuses the certificate", "CN=new")
		r.wantLog(3, "the other side refuses this node's certificate")

		r.files[0].trust(r.oldCA, r.newCA)
		r.shows(trustSettles, noProblems)
		r.finish()
	})
}

func TestCARotationForgetsANode(t *testing.T) {
	simulate(t, func(t *testing.T) {
		r := startRotation(t)
		r.files[2].trust(r.oldCA, r.newCA)
		for _, f := range r.files[:2] {
			f.trust(r.newCA)
			f.issue(r.newCA)
		}
		r.shows(2*trustSettles, "degraded: node down, peer certificate not trusted",
			`Node 1: connect to node 3: this node refuses the certificate "CN=holder" of the CA "CN=old"`)
		r.wantLog(1, "no longer trusted", "a certificate was refused")
		r.wantLog(3, "the other side refuses this node's certificate")
		r.files[2].issue(r.newCA)
		r.shows(trustSettles, noProblems)
		r.finish()
	})
}

// staysOpen reports whether a connection is still open after the given time.
func staysOpen(c net.Conn, d time.Duration) bool {
	_ = c.SetReadDeadline(time.Now().Add(d))
	_, err := io.Copy(io.Discard, c)
	return errors.Is(err, os.ErrDeadlineExceeded)
}

func TestCARotationOfClients(t *testing.T) {
	for _, port := range []string{"listeners.ssl", "admin_tls"} {
		t.Run(port, func(t *testing.T) { simulate(t, func(t *testing.T) { rotateClientCA(t, port) }) })
	}
}

func rotateClientCA(t *testing.T, port string) {
	first, second, files, addr := newCA("old"), newCA("new"), pemFiles{t, t.TempDir()}, freeAddr(t)
	var log logBuffer
	request := ""
	c := newTestCluster(t, 1, func(cfg *Config) {
		cfg.Log = log.logger()
		config := files.load(cfg, port, first).Server(tls.RequireAndVerifyClientCert)
		if port == "admin_tls" {
			cfg.AdminAddr, cfg.Security.AdminTLS = addr, config
			request = "GET /healthz HTTP/1.1\r\nHost: node\r\n\r\n"
		} else {
			cfg.Listeners = []Listener{{Name: "ssl", Addr: addr, TLS: config}}
		}
	})
	connect := func(ca *tlsconn.Certificate) net.Conn {
		nc, err := networkOf(t).Dial(t.Context(), addr)
		files.must(err)
		t.Cleanup(func() { _ = nc.Close() })
		own := func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return new(issueBy(ca).Pair()), nil }
		conn := tls.Client(nc, &tls.Config{RootCAs: first.Pool(), ServerName: "localhost", GetClientCertificate: own})
		_, _ = io.WriteString(conn, request) // The next read reports a failed handshake.
		return conn
	}
	oldClient := connect(first)
	files.trust(first, second)
	if !staysOpen(oldClient, trustSettles) {
		t.Fatal("an additional CA has closed a connection")
	}
	newClient := connect(second)
	files.trust(second)
	if staysOpen(oldClient, trustSettles) || staysOpen(connect(first), time.Second) {
		t.Error("a client of the removed CA is connected")
	}
	if !staysOpen(newClient, trustSettles) {
		t.Error("the client of the new CA was disconnected")
	}
	log.await(t, "no longer trusted")
	log.await(t, map[string]string{"admin_tls": "a certificate was refused", "listeners.ssl": "a login failed"}[port])
	files.must(newClient.Close())
	until(t, "no connection is tracked", func() bool { return c.nodes[0].certificates.Trust(port).Tracked() == 0 })
}
