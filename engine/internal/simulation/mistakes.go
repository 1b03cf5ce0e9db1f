package simulation

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/sleep"
	"dyno/internal/tlsconn"
	"dyno/wal/vfs"
)

// mistake is how an operator gets the replacement of machine 3's disk wrong. A zero field is set correctly.
type mistake struct {
	id            ids.NodeID
	cluster       string
	withoutRejoin bool
	addresses     [2]string // of nodes 1 and 2 in --peers
	otherCA       bool      // another CA has signed the node's certificate

	moreNodes     int  // beyond three; with five nodes, the metadata can change while nodes 2 and 3 are down
	secondStopped bool // node 2 is down when the mistake is made

	cause   string // if set, the machine must say this
	refusal string // if set, one of the other nodes must log this
}

const (
	mistaken     = 3                // the machine whose disk is replaced
	fencedWithin = 12 * time.Second // by then, the controller has fenced a node that is down
)

var (
	swappedAddresses = mistake{addresses: [2]string{addr(2, 9192), addr(1, 9192)},
		cause: "answers at the address of node", refusal: "has dialled node"}

	mistakes = []mistake{
		{id: 2, cause: "node 2 is running at", refusal: "node 2 is running at"},
		swappedAddresses,
		{id: 2, moreNodes: 2, cause: "node 2 is running at", refusal: "node 2 is running at"},
		{id: 2, moreNodes: 2, secondStopped: true, cause: "check that 2 is the id", refusal: "check that 2 is the id"},
		{id: 2, withoutRejoin: true, cause: "the cluster knows node 2", refusal: "the cluster knows node 2"},
		{withoutRejoin: true, cause: "--rejoin", refusal: "the cluster knows node 3"},
		{id: 9, cause: "has never had a node 9", refusal: "peer=9"},
		{id: 9, withoutRejoin: true, cause: "not a member", refusal: "peer=9"},
		{cluster: "other", cause: "belongs to cluster", refusal: "belongs to cluster"},
		{addresses: [2]string{addr(1, 9193), addr(2, 9193)}, cause: "connection refused"},
		{addresses: [2]string{"typo-1:9192", "typo-2:9192"}, withoutRejoin: true, cause: "no such host"},
		{otherCA: true, cause: "certificate", refusal: "certificate"},
		{otherCA: true, withoutRejoin: true, cause: "certificate", refusal: "certificate"},
	}
)

// checkMistake runs a new cluster, in which an operator makes a mistake and later corrects it.
func (r *run) checkMistake(m mistake) (err error) {
	r.facts.forget()
	r.facts.fault("mistake")
	r.t.note("the mistake is %+v", m)
	if r.c, err = newCluster(r.cfg.Seed, 3+m.moreNodes, r.t); err != nil {
		return err
	}
	defer r.c.close()
	r.level.Store(0)
	ca := newAuthority("cluster")
	correct := func(cfg *engine.Config) {
		cfg.Scrub = engine.ScrubConfig{}
		if m.otherCA {
			cfg.PeerTLS = peerTLS(ca, ca)
		}
	}
	r.c.configure = correct
	if err := r.c.serve(r.timeout(), r.c.founders); err != nil {
		return err
	}
	cl, err := r.newClient(r.newHost())
	if err != nil {
		return err
	}
	defer cl.Close()
	r.admin = kadm.NewClient(cl)
	if err := r.createProbeTopics(cl, []int{1, 2, 3}); err != nil {
		return err
	}
	if err := r.newcomer(r.timeout(), 1, []int32{0}, ""); err != nil {
		return err
	}

	if m.secondStopped {
		r.c.nodes[1].cutPower()
	}
	r.c.configure = func(cfg *engine.Config) { m.configure(cfg, ca) }
	if err := r.replaceDisk(m); err != nil {
		return err
	}
	r.c.configure = correct
	sleep.For(context.Background(), statusWithin)
	if m.cause != "" {
		r.checkRefusal(m)
	}
	r.t.fail(r.t.check(mistakeHarmless, r.correctMistake())) // before the stop of an evicted node fails too
	return nil
}

// replaceDisk restarts the mistaken machine with a newly formatted disk.
func (r *run) replaceDisk(m mistake) error {
	n := r.c.nodes[mistaken-1]
	n.cutPower()
	sleep.For(context.Background(), between(r.newRand(22), 0, fencedWithin))
	var options []engine.FormatOption
	if !m.withoutRejoin {
		options = append(options, engine.Rejoin)
	}
	n.disk = vfs.NewMem(r.cfg.Seed)
	err := engine.Format(n.disk, dataDir, cmp.Or(m.cluster, clusterID), cmp.Or(m.id, mistaken), options...)
	if err == nil {
		n.start()
	}
	return err
}

func (m mistake) configure(cfg *engine.Config, ca *tlsconn.Certificate) {
	for i, address := range m.addresses {
		cfg.Peers[i].Raft = cmp.Or(address, cfg.Peers[i].Raft)
	}
	if m.id != 0 {
		own := engine.Peer{Node: m.id, Raft: cfg.Peers[mistaken-1].Raft}
		others := slices.DeleteFunc(cfg.Peers, func(p engine.Peer) bool { return p.Node == m.id || p.Node == mistaken })
		cfg.Peers = append(others, own)
	}
	if m.otherCA {
		cfg.PeerTLS = peerTLS(newAuthority("other"), ca)
	}
}

// checkRefusal checks that the mistaken machine names the cause, whether it waits or has given up.
func (r *run) checkRefusal(m mistake) {
	if n := r.c.nodes[mistaken-1]; n.starting() {
		r.checkReasons(mistaken, m.cause)
	} else {
		err := n.checkReady()
		r.t.expect(causeNamed, strings.Contains(fmt.Sprint(err), m.cause), "the start must name %q: %v", m.cause, err)
	}
	if m.refusal != "" {
		logged := r.t.hasLogged(1, m.refusal) || r.t.hasLogged(2, m.refusal)
		r.t.expect(refusalLogged, logged, "no other node has logged %q", m.refusal)
	}
}

// correctMistake checks that an intact node can restart beside the mistaken machine. It then replaces the disk
// correctly, and checks the records.
func (r *run) correctMistake() error {
	if err := r.c.nodes[1].stop(); err != nil {
		return err
	}
	sleep.For(context.Background(), fencedWithin)
	if err := r.c.serve(r.timeout(), r.c.founders[:2]); err != nil {
		return err
	}
	if err := r.newcomer(r.timeout(), 1, []int32{0}, ""); err != nil {
		return err
	}
	if err := r.replaceDisk(mistake{}); err != nil {
		return err
	}
	if err := eventually(r.timeout(), func() error { return r.ready(mistaken) }); err != nil {
		return err
	}
	return r.checkStored(0)
}

func newAuthority(name string) *tlsconn.Certificate {
	return tlsconn.NewAuthority(name, time.Now().AddDate(1, 0, 0))
}

// peerTLS returns the settings of a node whose certificate the issuer has signed.
func peerTLS(issuer, trusted *tlsconn.Certificate) *tls.Config {
	own := issuer.Issue(pkix.Name{CommonName: "node"}, time.Now().AddDate(1, 0, 0))
	return &tls.Config{Certificates: []tls.Certificate{own.Pair()}, ServerName: "localhost",
		RootCAs: trusted.Pool(), ClientCAs: trusted.Pool(), ClientAuth: tls.RequireAndVerifyClientCert}
}
