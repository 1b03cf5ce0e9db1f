package tlsconn

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// renewal describes the files that replace a certificate of an intermediate CA.
type renewal struct {
	leaf, intermediate x509.Certificate
	root, trusted      *Certificate
	leafOnly           bool
}

// renew loads working files, replaces them with a spoiled renewal, and waits until the next handshake checks them.
func renew(t *testing.T, peer bool, spoil func(*renewal)) *Files {
	root := NewAuthority("root", year())
	f, dir := newFiles(t, root, "first")
	f.Peer, f.Host = peer, "localhost"
	var issuer *Certificate
	for _, name := range []string{"working", "renewed"} {
		r := renewal{root: root, trusted: root,
			leaf:         x509.Certificate{Subject: pkix.Name{CommonName: name}, NotAfter: year()},
			intermediate: x509.Certificate{Subject: pkix.Name{CommonName: "issuer"}, NotAfter: year(), IsCA: true}}
		r.leaf.DNSNames = []string{f.Host}
		if name == "renewed" {
			spoil(&r)
		}
		if !r.leafOnly {
			issuer = generate(r.root, &r.intermediate)
		}
		err := errors.Join(r.trusted.Write(dir+"/ca"), generate(issuer, &r.leaf).Write(dir+"/node"))
		chain, _ := os.ReadFile(f.cert)
		if !r.leafOnly {
			chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: issuer.cert.Raw})...)
		}
		if err = errors.Join(err, os.WriteFile(f.cert, chain, 0o600)); err != nil {
			t.Fatal(err)
		}
		<-time.After(checkInterval)
		f.Current()
	}
	return f
}

func nameInUse(f *Files) string {
	pair, _ := f.Current()
	return pair.Leaf.Subject.CommonName
}

func TestReloadRefusesWhatTheOtherSideWould(t *testing.T) {
	for reason, spoil := range map[string]func(*renewal){
		`"CN=renewed" is valid only`: func(r *renewal) { r.leaf.NotBefore = time.Now().Add(time.Hour) },
		`"CN=issuer" is valid only`:  func(r *renewal) { r.intermediate.NotAfter = time.Now() },
		`"CN=old" is valid only`:     func(r *renewal) { r.trusted = NewAuthority("old", time.Now()) },
		"is missing":                 func(r *renewal) { r.leafOnly = true },
		"not localhost":              func(r *renewal) { r.leaf.DNSNames = []string{"other"} },
		"unknown authority":          func(r *renewal) { r.root = NewAuthority("other", year()) },

		"lacks serverAuth": func(r *renewal) { r.leaf.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth} },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := renew(t, reason == "unknown authority", spoil)
			if err := f.Refused(); nameInUse(f) != "working" || err == nil || !strings.Contains(err.Error(), reason) {
				t.Errorf("%s: the %s certificate is in use: %v", reason, nameInUse(f), err)
			}
		})
	}
}

func TestReloadTakesACertificateOnceItIsValid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := renew(t, true, func(r *renewal) { r.leaf.NotBefore = time.Now().Add(time.Hour) })
		time.Sleep(time.Hour)
		if nameInUse(f) != "renewed" || f.Refused() != nil {
			t.Errorf("the %s certificate is in use: %v", nameInUse(f), f.Refused())
		}
	})
}
