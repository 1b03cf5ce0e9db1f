package engine

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/internal/hosting"
	"dyno/engine/internal/txn"
	"dyno/engine/partition"
	"dyno/engine/replica"
	"dyno/internal/problem"
	"dyno/wal/vfs"
)

const noProblems = "healthy: no problems"

// changeThird restarts node 3 with another configuration.
func (c healthCluster) changeThird(change func(*Config)) {
	c.stop(3)
	change(&c.cfg[2])
	c.start(3)
}

// shows checks the summary and some details that node 1 shows after a while.
func (c healthCluster) shows(d time.Duration, summary string, details ...string) {
	c.t.Helper()
	problems := fmt.Sprint(c.after(d, 1, summary).Problems)
	for _, want := range details {
		if !strings.Contains(problems, want) {
			c.t.Errorf("want %q in %s", want, problems)
		}
	}
}

func TestHealthOfClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, clock := newHealthCluster(t), new(shiftedClock)
		c.changeThird(func(cfg *Config) { cfg.Now, cfg.Version = clock.now, "dyno v7" })
		clock.offset.Store(int64(30 * 24 * time.Hour))
		c.shows(13*time.Second, "degraded: clock wrong", "[Node 3: compare the clocks: this node is 720h0m0s ahead")
		const series = `dyno_node_problems{critical="false",kind="clock_wrong"}`
		if c.sum(series, 3) != 1 || c.sum(series, 1, 2) != 0 ||
			c.sum(`dyno_health_problems{kind="clock_wrong"}`, 1) != 1 {
			t.Errorf("the metrics do not name node 3:\n%s", c.get(3, "/metrics"))
		}
		if page := c.get(1, "/"); !strings.Contains(page, "<h2>Clock wrong") || !strings.Contains(page, ">dyno v7<") {
			t.Errorf("the page lacks the problem or the version:\n%s", page)
		}
		c.stop(2)
		c.shows(30*time.Second, "degraded: node down, clock wrong", "either side may be wrong")
		clock.offset.Store(0)
		c.shows(3*time.Second, "degraded: node down")
	})
}

func TestHealthOfFrozenDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, gate := newHealthCluster(t), vfs.NewGate(vfs.OpDatasync)
		c.changeThird(faulty(gate.Plan, nil))
		defer gate.Open()
		c.topic("t", 1, 3)
		c.transferLeadership("t", 1)
		c.get(3, "/readyz")
		gate.Shut()
		c.write("t", 1)
		c.shows(15*time.Second, "critical: disk not responding, replicas out of sync, node not ready",
			"Node 3: write the WAL")
		if code, body := c.request(3, "/readyz"); code != 503 || !strings.Contains(body, "disk") {
			t.Errorf("/readyz: %d %s", code, body)
		}
		gate.Open()
		c.shows(5*time.Second, noProblems)
		c.get(3, "/readyz")
	})
}

// The detector of slow disks must learn of a backlog, whose long frames are no sign of a slow disk.
func TestNodeReportsDiskBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.changeThird(func(cfg *Config) { cfg.Disk.BytesPerSecond = 20e6 })
		n := c.nodes[2]
		n.disk.FrameBytes(1 << 30) // as the WAL does with this backlog
		if !n.describeSelf().DiskBacklog {
			t.Error("the node reports no backlog")
		}
		pass(2 * time.Second)
		if n.describeSelf().DiskBacklog {
			t.Error("the node still reports a backlog that has ended")
		}
	})
}

// A node whose worker hangs keeps sending heartbeats, so the followers of its idle partitions notice nothing.
func TestLeaderWithHungWorkerStepsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.topic("t", 3, 3)
		c.shows(20*time.Second, noProblems)
		led := c.nodes[2].replicas.List()
		led = slices.DeleteFunc(led, func(r *hosting.Replica) bool { return r.Group.Role().State != replica.Leader })
		group, release := led[0].Group, make(chan struct{})
		var blocked sync.WaitGroup
		defer blocked.Wait()
		defer close(release)
		blocked.Go(func() { _ = group.Call(t.Context(), func() { <-release }) })
		pass(15 * time.Second)
		if leader, _ := c.nodes[0].replicas.Get(group.ID()).Leader(); leader != 1 && leader != 2 {
			t.Errorf("node %d leads", leader)
		}
	})
}

func TestHealthOfSettings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.changeThird(func(cfg *Config) { // explicit defaults, and settings of the machine
			cfg.Security.Authorization, cfg.Timeouts, cfg.Rack = AuthorizationOff, TimeoutsLAN, "b"
			cfg.Broker = map[string]string{"num.partitions": "1", "log.cleaner.dedupe.buffer.size": "5000"}
		})
		c.shows(3*time.Second, noProblems)
		c.changeThird(func(cfg *Config) {
			cfg.Security = SecurityConfig{Authorization: AuthorizationAudit, SuperUsers: []string{"User:ann"}}
			cfg.Timeouts, cfg.Broker = TimeoutsWAN, map[string]string{"log.retention.ms": "5"}
			cfg.Limits.RequestBytesMax = 10 << 10
		})
		c.topic("t", 1, 1)
		c.shows(3*time.Second, "degraded: settings differ",
			`[security.authorization is "audit" on node 3, but "off" on nodes 1, 2.`, "security.super_users",
			`timeouts is "lan" on nodes 1, 2`, `log.retention.ms is "5" on node 3`, "limits node 3 to 9216 bytes")
	})
}

func TestHealthOfCertificates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		var files atomic.Pointer[CertificatesInUse]
		install := func(until time.Time, refused error) {
			files.Store(&CertificatesInUse{Refused: refused,
				Chain: []*x509.Certificate{{NotAfter: until, DNSNames: []string{"*.test"}}}})
		}
		until := time.Now().Add(10 * time.Second)
		install(until, errors.New("wrong key"))
		c.changeThird(func(cfg *Config) {
			cfg.Security.Certificates = map[string]func() CertificatesInUse{
				"admin_tls": func() CertificatesInUse { return *files.Load() }}
		})
		c.shows(time.Second, "degraded: certificate expiring", "Node 3: admin_tls")
		at := c.sum(`dyno_certificate_expiry_timestamp_seconds{file="cert",port="admin_tls"}`, 3)
		if int64(at) != until.Unix() {
			t.Errorf("the metric has %v, want %d", at, until.Unix())
		}
		c.shows(12*time.Second, "critical: certificate not valid, certificate not reloaded", "wrong key")
		install(until.AddDate(1, 0, 0), nil)
		if name := c.after(3*time.Second, 1, noProblems).Nodes[2].AdminName; name != "node.test" {
			t.Errorf("the admin port has the name %q", name)
		}
	})
}

func TestHealthOfFailingTasks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		var broken atomic.Bool
		c.changeThird(faulty(func(call vfs.Call) (f vfs.Fault) {
			if broken.Load() && (strings.Contains(call.Name, "/partitions") ||
				strings.Contains(strings.ToLower(call.Name), "catalog")) {
				f.Err = fs.ErrPermission
			}
			return f
		}, nil))
		c.topic("t", 1, 3)
		c.shows(2*time.Second, noProblems) // node 3 is ready, and does not wait for the next topic
		broken.Store(true)
		if _, err := kadm.NewClient(c.client()).CreateTopic(c.ctx(), 1, 3, nil, "u"); err != nil {
			t.Fatal(err)
		}
		c.shows(30*time.Second, "degraded: background task failing, replicas out of sync",
			"Node 3: open and delete replicas", "save the WAL's catalog", "permission denied")
		broken.Store(false)
		c.shows(15*time.Second, noProblems)
	})
}

// An older dyno lets clients write their own records to the topic of the transactions.
func TestHealthOfCoordinator(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := singleHealthNode(t)
		if _, _, err := c.client(kgo.TransactionalID("x")).ProducerID(c.ctx()); err != nil {
			t.Fatal(err)
		}
		var done sync.WaitGroup
		done.Add(1)
		data := testBatch(1, 10)
		a := &partition.Append{Batch: partition.Header(data), Reply: parkedReply{&done}}
		a.Data, a.Wait = data, replica.WaitCommit
		if err := c.localReplica(1, txn.Topic).ProposeState(a); err != nil {
			t.Fatal(err)
		}
		if done.Wait(); a.Err != nil {
			t.Fatal(a.Err)
		}
		c.stop(1)
		c.start(1)
		c.shows(20*time.Second, "critical: coordinator failing", txn.Topic+"/0")
	})
}

// firewall refuses new connections to one address until it is opened.
type firewall struct {
	Network
	addr string
	open atomic.Bool
}

func (f *firewall) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if addr == f.addr && !f.open.Load() {
		return nil, errors.New("no route to host")
	}
	return f.Network.Dial(ctx, addr)
}

// The controller reaches both other nodes, but these nodes could not elect its successor.
func TestHealthOfConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.stop(3)
		c.shows(5*time.Second, "degraded: node down")
		controller := c.nodes[0].meta.Controller()
		other := 3 - controller
		wall := &firewall{Network: networkOf(t), addr: c.cfg[2].Peers[other-1].Raft}
		c.cfg[2].Network = wall
		c.start(3)
		h := c.after(30*time.Second, controller, "degraded: connection between nodes failing")
		if want := fmt.Sprint("Node 3: connect to node ", other); !strings.Contains(fmt.Sprint(h.Problems), want) {
			t.Errorf("want %q in %v", want, h.Problems)
		}
		wall.open.Store(true)
		c.shows(10*time.Second, noProblems)
	})
}

func TestRollingRestartRaisesNoProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.topic("t", 3, 3)
		for id := ids.NodeID(1); id <= 3; id++ {
			c.write("t", 1)
			c.stop(id)
			for range 4 {
				c.after(4*time.Second, id%3+1, "degraded: node down")
			}
			c.start(id)
			c.shows(5*time.Second, noProblems)
		}
	})
}

func TestHealthOfUnsafeSetting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.changeThird(func(cfg *Config) {
			cfg.FS.(*vfs.Mem).SetRoom(1 << 30)
			cfg.WAL.BudgetBytes = 2 << 30
		})
		c.shows(3*time.Second, "degraded: unsafe setting", "Node 3: wal.budget_bytes")
		c.changeThird(func(cfg *Config) { cfg.WAL.BudgetBytes = 0 })
		c.shows(3*time.Second, noProblems)
	})
}

// An event has no end of its own, so the status must forget it.
func TestHealthOfEvents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := singleHealthNode(t)
		c.stop(1)
		cfg := &c.cfg[0]
		cfg.Limits.ConnectionsMax, cfg.Scrub.Off = 1, false
		c.start(1)
		for _, name := range []string{datadir.MetaFile, datadir.WALDir + "/FORMAT"} {
			if err := cfg.FS.Remove(cfg.DataDir + "/" + name); err != nil {
				t.Fatal(err)
			}
		}
		for range 2 {
			conn, err := networkOf(t).Dial(c.ctx(), c.nodes[0].KafkaAddr())
			if err != nil {
				t.Fatal(err)
			}
			defer conn.Close()
		}
		c.shows(mendInterval+time.Second, "degraded: files missing or outdated, data repaired, limit reached",
			datadir.MetaFile, "FORMAT", "accept a client's connection")
		c.shows(problem.Memory, noProblems)
	})
}

func TestHealthOfStoppedReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newHealthCluster(t)
		c.topic("t", 1, 3)
		c.transferLeadership("t", 1)
		c.localReplica(3, "t").Group.Stop(fmt.Errorf("%w: an unknown entry", replica.ErrDamaged))
		c.write("t", 1)
		c.shows(15*time.Second, "degraded: replica stopped, replicas out of sync", "Node 3", "t/0", "an unknown entry")
		c.stop(3)
		c.start(3)
		c.shows(5*time.Second, noProblems)
	})
}
