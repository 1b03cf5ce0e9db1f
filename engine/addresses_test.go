package engine

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"dyno/engine/ids"
	"dyno/engine/internal/datadir"
	"dyno/engine/metadata"
	"dyno/wal/vfs"
)

// deployment is a cluster whose nodes know each other by names, as on Kubernetes. All deployments have the same cluster
// id and the same names, but each has its own DNS.
type deployment struct {
	*testCluster
	Network
	dns      sync.Map // name → address
	vanished sync.Map // address → *atomic.Bool, which silences the connections that were dialled to the address
}

func podName(id ids.NodeID) string { return fmt.Sprintf("dyno-%d.dyno:9192", id-1) }

// deploy starts three nodes in the given subnet. If a fourth node is configured, the cluster stays at the first level.
func deploy(t *testing.T, subnet, configured int, transport PeerTransport) *deployment {
	var peers []Peer
	for id := range ids.NodeID(configured) {
		peers = append(peers, Peer{Node: id + 1, Raft: podName(id + 1)})
	}
	d := &deployment{testCluster: newStoppedCluster(t, peers, 3), Network: networkOf(t)}
	for _, id := range d.all() {
		d.cfg[id-1].Network, d.cfg[id-1].PeerTransport = d, transport
		d.place(id, fmt.Sprintf("127.0.%d.%d", subnet, id))
	}
	d.updateDNS()
	d.start(d.all()...)
	time.Sleep(3 * time.Second)
	return d
}

// place gives a stopped node another IP address.
func (d *deployment) place(id ids.NodeID, ip string) {
	cfg := &d.cfg[id-1]
	cfg.KafkaAddr, cfg.RaftAddr, cfg.AdminAddr = ip+":9092", ip+":9192", ip+":9292"
}

func (d *deployment) updateDNS() {
	for _, id := range d.all() {
		d.dns.Store(podName(id), d.cfg[id-1].RaftAddr)
	}
}

// Dial implements Network.
func (d *deployment) Dial(ctx context.Context, name string) (net.Conn, error) {
	addr, ok := d.dns.Load(name)
	if !ok {
		return nil, &net.DNSError{Name: name, IsNotFound: true}
	}
	gone, _ := d.vanished.LoadOrStore(addr, new(atomic.Bool))
	c, err := d.Network.Dial(ctx, addr.(string))
	if err != nil {
		return nil, err
	}
	return &silenceable{Conn: c, silent: gone.(*atomic.Bool), closed: make(chan struct{})}, nil
}

// silenceable is a connection that can drop everything, including its peer's close, and never times out.
type silenceable struct {
	net.Conn
	silent *atomic.Bool
	closed chan struct{}
	once   sync.Once
}

func (c *silenceable) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if c.silent.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *silenceable) Write(b []byte) (int, error) {
	select {
	case <-c.closed:
	default:
		if c.silent.Load() {
			return len(b), nil
		}
	}
	return c.Conn.Write(b)
}

func (c *silenceable) Close() error {
	c.once.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// startAsync starts a node that cannot serve yet. The returned function waits until the node serves.
func (d *deployment) startAsync(id ids.NodeID) (wait func()) {
	opened := make(chan error, 1)
	var n *Node
	go func() {
		var err error
		n, err = Open(d.cfg[id-1])
		opened <- err
	}()
	return func() {
		if err := <-opened; err != nil {
			d.t.Errorf("start node %d: %v", id, err)
		}
		d.nodes[id-1] = n
	}
}

// monitor calls all nodes from each running node for a while, as a monitor of the status does.
func (d *deployment) monitor(length time.Duration) {
	for end := time.Now().Add(length); time.Now().Before(end); time.Sleep(time.Second) {
		_ = d.checkCalls()
	}
}

// checkCalls returns an error unless the admin calls of each running node reach the right nodes.
func (d *deployment) checkCalls() (failed error) {
	for _, n := range d.nodes {
		for _, to := range d.all() {
			if n == nil || n.dir.Node == to {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			r, err := n.peers.Client.BriefReport(ctx, to)
			cancel()
			if err == nil && r.Node != to {
				err = fmt.Errorf("node %d has reached node %d instead of node %d", n.dir.Node, r.Node, to)
			}
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// wantHealed checks that Raft and the admin calls work after five seconds, and that gossip is right after ten.
func (d *deployment) wantHealed(starting ...func()) {
	d.t.Helper()
	began := time.Now()
	for _, wait := range starting {
		wait()
	}
	time.Sleep(5*time.Second - time.Since(began))
	if err := d.checkCalls(); err != nil || time.Since(began) > 6*time.Second {
		d.t.Fatalf("after %v: %v", time.Since(began), err)
	}
	for _, n := range d.nodes {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		_, err := n.meta.Change(ctx, &metadata.AllocateProducerIDs{Node: n.dir.Node, Count: 1})
		cancel()
		if err = errors.Join(err, n.Err()); err != nil {
			d.t.Errorf("node %d: %v", n.dir.Node, err)
		}
	}
	time.Sleep(5 * time.Second)
	for _, n := range d.nodes {
		for i, other := range d.nodes {
			b, _ := n.meta.Image().Broker(other.dir.Node)
			m, _ := n.peers.Gossip.Lookup(other.dir.Node)
			if want := d.cfg[i].KafkaAddr; b.Kafka != want || m.Kafka != want {
				d.t.Errorf("node %d knows %s as %q from the metadata and as %q from gossip", n.dir.Node, want, b.Kafka,
					m.Kafka)
			}
		}
	}
}

// forgetIdentity leaves a stopped node's meta.json as an older dyno writes it.
func (d *deployment) forgetIdentity(id ids.NodeID) {
	dir, err := datadir.Open(d.cfg[id-1].FS, testDir, "", 0)
	if err != nil || !dir.Meta().Identity.Known() {
		d.t.Fatalf("meta.json has no identity: %v", err)
	}
	if err := dir.Update(func(m *datadir.Meta) { m.Identity = datadir.Identity{} }); err != nil {
		d.t.Fatal(err)
	}
}

// Node 3 of each of two deployments restarts at the address that the other had, and DNS lags by 20 s.
func TestDeploymentsRefuseEachOther(t *testing.T) {
	for name, c := range map[string]struct {
		configured int
		transport  PeerTransport
		prepare    func(*deployment)
	}{
		"tcp":                      {3, TransportTCP, func(*deployment) {}},
		"grpc":                     {3, TransportGRPC, func(*deployment) {}},
		"first start after update": {4, TransportTCP, func(d *deployment) { d.forgetIdentity(3) }},
		"lost disks": {3, TransportTCP, func(d *deployment) {
			time.Sleep(15 * time.Second) // until node 3 is fenced
			d.cfg[2].FS = vfs.NewMem(9)
			if err := Format(d.cfg[2].FS, testDir, "bed", 3, Rejoin); err != nil {
				d.t.Fatal(err)
			}
		}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a := deploy(t, 1, c.configured, c.transport)
				b := deploy(t, 2, c.configured, c.transport)
				for d, ip := range map[*deployment]string{a: "127.0.2.3", b: "127.0.1.3"} {
					d.stop(3)
					c.prepare(d)
					d.place(3, ip)
				}
				startA, startB := a.startAsync(3), b.startAsync(3)
				for range 10 {
					a.monitor(time.Second)
					b.monitor(time.Second)
					for _, d := range []*deployment{a, b} {
						if _, err := d.nodes[0].peers.Client.Sizes(d.ctx(), 3); err == nil {
							t.Error("a call has reached the other deployment")
						}
					}
				}
				a.updateDNS()
				b.updateDNS()
				a.wantHealed(startA)
				b.wantHealed(startB)
				if refused := a.nodes[2].peers.Stats().Refused; refused.ForeignCluster == 0 {
					t.Errorf("the refused connections are %+v", refused)
				}
			})
		})
	}
}

// Node 3 rejoins while the name of node 1 leads to another deployment, which would readmit a node 3 too. The node waits
// if its disk is new. If it still knows its cluster, it rejoins through node 2.
func TestRejoinWithOutdatedAddress(t *testing.T) {
	for _, newDisk := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			a, b := deploy(t, 1, 3, TransportTCP), deploy(t, 2, 3, TransportTCP)
			meta := datadir.Meta{ClusterID: "bed", NodeID: 3, Rejoin: true}
			if !newDisk {
				meta.Identity = a.nodes[2].dir.Meta().Identity
			}
			want := b.nodes[2].dir.Meta().Directory
			a.stop(3)
			b.stop(3)
			time.Sleep(15 * time.Second) // until both nodes are fenced
			a.cfg[2].FS = vfs.NewMem(9)
			if err := datadir.Format(a.cfg[2].FS, testDir, meta); err != nil {
				t.Fatal(err)
			}
			a.dns.Store(podName(1), b.cfg[0].RaftAddr)
			started := a.startAsync(3)
			time.Sleep(10 * time.Second)
			if b.nodes[0].metaDirectory(t, 3) != want {
				t.Error("the other deployment has readmitted the node")
			}
			a.updateDNS()
			a.wantHealed(started)
		})
	}
}

// Nodes 2 and 3 restart, each at the address that the other had, and DNS lags by 10 s.
func TestSwappedAddressesHeal(t *testing.T) {
	for _, transport := range []PeerTransport{TransportTCP, TransportGRPC} {
		synctest.Test(t, func(t *testing.T) {
			d := deploy(t, 1, 3, transport)
			d.stop(2, 3)
			d.place(2, "127.0.1.3")
			d.place(3, "127.0.1.2")
			start2, start3 := d.startAsync(2), d.startAsync(3)
			d.monitor(10 * time.Second)
			if err := d.checkCalls(); err == nil || !strings.Contains(err.Error(), "node 3 answers at the address of") {
				t.Errorf("a call to the wrong node returned %v", err)
			}
			d.updateDNS()
			d.wantHealed(start2, start3)
		})
	}
}

// The machine of node 3 vanishes without closing its connections, and the node starts at another address.
func TestVanishedAddressHeals(t *testing.T) {
	for _, transport := range []PeerTransport{TransportTCP, TransportGRPC} {
		synctest.Test(t, func(t *testing.T) {
			d := deploy(t, 1, 3, transport)
			d.monitor(time.Second)
			gone, _ := d.vanished.Load(d.cfg[2].RaftAddr)
			gone.(*atomic.Bool).Store(true)
			d.stop(3)
			d.place(3, "127.0.1.9")
			d.updateDNS()
			d.wantHealed(d.startAsync(3))
		})
	}
}
