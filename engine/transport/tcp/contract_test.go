package tcp

import (
	"context"
	"crypto/tls"
	"crypto/x509/pkix"
	"net"
	"testing"
	"time"

	"dyno/engine/ids"
	"dyno/engine/transport"
	"dyno/engine/transport/transporttest"
	"dyno/internal/tlsconn"
)

func factory(change func(*Config)) transporttest.Factory {
	return func(t *testing.T, n int, queueBytesMax int64) (list []transport.Transport) {
		b := newBook()
		for i := range n {
			cfg := config(t, b, ids.NodeID(i+1), anywhere)
			cfg.QueueBytesMax = queueBytesMax
			b.set(cfg.Node, cfg.Listener.Addr().String())
			if change != nil {
				change(&cfg)
			}
			tr, err := New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = tr.Close() })
			list = append(list, tr)
		}
		return list
	}
}

func TestKeepsTheContract(t *testing.T) { transporttest.Run(t, factory(nil)) }

func TestKeepsTheContractOverTLS(t *testing.T) {
	transporttest.Run(t, factory(mutualTLS()))
}

// TestTLSRefusesStrangers checks that a client without a certificate from the authority never reaches the transport's
// handshake.
func TestTLSRefusesStrangers(t *testing.T) {
	b := newBook()
	n1 := start(t, b, 1, anywhere, mutualTLS())
	n2 := start(t, b, 2, anywhere, mutualTLS()) // a different authority
	n2.Send(1, transport.Control, one(heartbeat(5, 1, 1)))
	n2.wait(func() bool { return len(n2.told) > 0 })
	eventually(t, "refused", func() bool { return n1.Stats().Refused.Garbage > 0 })
	if s := n1.Stats(); s.Accepted != 0 || s.ReceivedMessages != 0 {
		t.Fatalf("%+v", s)
	}
}

// mutualTLS creates a CA, and returns a function that configures a node to use TLS in both directions, with a
// certificate from that CA.
func mutualTLS() func(*Config) {
	until := time.Now().Add(time.Hour)
	ca := tlsconn.NewAuthority("test authority", until)
	return func(c *Config) {
		conf := &tls.Config{
			Certificates: []tls.Certificate{ca.Issue(pkix.Name{CommonName: "node"}, until).Pair()},
			RootCAs:      ca.Pool(),
			ClientCAs:    ca.Pool(),
			ClientAuth:   tls.RequireAndVerifyClientCert,
			MinVersion:   tls.VersionTLS13,
		}
		c.Listener = tls.NewListener(c.Listener, conf)
		c.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			return (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", addr)
		}
	}
}
