package grpctransport

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"errors"
	"net"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/internal/tlsconn"
)

// TestMutualTLS checks that the transport works with a TLS dialler and listener, and that a client without a
// certificate from the authority is rejected.
func TestMutualTLS(t *testing.T) {
	until := time.Now().Add(time.Hour)
	ca := tlsconn.NewAuthority("authority", until)
	issue := func() tls.Certificate { return ca.Issue(pkix.Name{CommonName: "node"}, until).Pair() }
	dialer := func(certs ...tls.Certificate) func(context.Context, string) (net.Conn, error) {
		d := tls.Dialer{Config: &tls.Config{RootCAs: ca.Pool(), Certificates: certs}}
		return func(ctx context.Context, addr string) (net.Conn, error) { return d.DialContext(ctx, "tcp", addr) }
	}
	var b book
	cfg := Config{ClusterID: "c", Addr: b.addr, Dial: dialer(issue())}
	var nodes []*node
	var inboxes []*heard
	for id := range ids.NodeID(2) {
		cfg.Node = id + 1
		n := serve(t, tls.NewListener(listen(t, "127.0.0.1:0"), &tls.Config{
			Certificates: []tls.Certificate{issue()}, ClientCAs: ca.Pool(), ClientAuth: tls.RequireAndVerifyClientCert,
		}), cfg)
		in := newHeard()
		n.Start(in)
		b.set(cfg.Node, n.addr)
		nodes, inboxes = append(nodes, n), append(inboxes, in)
	}
	for from := range nodes {
		to := 1 - from
		nodes[from].Send(ids.NodeID(to+1), transport.Bulk, numbered(7, 1<<20))
		if e := <-inboxes[to].got; e.Message.Index != 7 || len(e.Message.Entries[0].Data) != 1<<20 {
			t.Errorf("node %d got message %d", to+1, e.Message.Index)
		}
	}

	cfg.Node, cfg.Dial = 3, dialer()
	stranger, err := New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	defer stranger.Close()
	h := newHeard()
	stranger.Start(h)
	sendUntil(stranger, 1, h.reports)
	if err := stranger.Err(1, transport.Control); !errors.Is(err, ErrUnreachable) {
		t.Error(err)
	}
	if s := nodes[0].Stats(); s.Streams != 1 {
		t.Errorf("%d streams", s.Streams)
	}
}
