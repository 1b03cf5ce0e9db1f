package engine

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"testing"
	"time"
)

// authority signs the certificates of a cluster under test.
type authority struct {
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
	pool *x509.CertPool
}

func testCA(t *testing.T) *authority {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "bed"}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), KeyUsage: x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	cert, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	a := &authority{cert: cert, key: key, pool: x509.NewCertPool()}
	a.pool.AddCert(cert)
	return a
}

// config returns a TLS configuration with a new certificate for one node.
func (a *authority) config(t *testing.T) *tls.Config {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(2), Subject: pkix.Name{CommonName: "node"},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
		KeyUsage: x509.KeyUsageDigitalSignature,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		t.Fatal(err)
	}
	return MutualTLS(tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, a.pool)
}

// TestClusterMutualTLS checks that nodes with certificates from one CA form a cluster, and that a node with a
// certificate from another CA cannot join.
func TestClusterMutualTLS(t *testing.T) {
	simulate(t, func(t *testing.T) {
		good, untrusted := testCA(t), testCA(t)
		c := newTestCluster(t, 3, func(cfg *Config) { cfg.PeerTLS = good.config(t) })
		c.topic("t", 3, 3)
		c.produce("t", 0, 50)
		c.consume("t", 50)
		c.stop(3)
		c.cfg[2].PeerTLS = untrusted.config(t)
		opened := make(chan *Node)
		go func() {
			n, err := Open(c.cfg[2]) // returns once the other nodes use the same CA
			if err != nil {
				t.Error(err)
			}
			opened <- n
		}()
		c.produce("t", 50, 50)
		select {
		case <-opened:
			t.Fatal("a node with an untrusted certificate has started")
		default:
		}
		c.stop(1, 2)
		c.cfg[0].PeerTLS, c.cfg[1].PeerTLS = untrusted.config(t), untrusted.config(t)
		c.start(1, 2)
		c.nodes[2] = <-opened
		c.consume("t", 100)
	})
}
