package tlsconn

import (
	"bytes"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"time"
)

// checkReplacement returns an error if the other side would refuse the next files for a reason that does not apply to
// the files in use. A flaw that both share is evidently tolerated, and must not prevent a renewal.
func (f *Files) checkReplacement(used, next *material) error {
	if next.incomplete && !used.incomplete {
		return fmt.Errorf("a certificate in %s is incomplete", f.ca)
	}
	if err := checkPeriod(next.chain[0]); err != nil || checkPeriod(used.chain[0]) != nil {
		return err // Any valid certificate is better than an expired certificate.
	}
	for _, check := range []func(*material) error{f.checkPurpose, f.checkHost, checkIssuer, checkCAs} {
		if err := check(next); err != nil && check(used) == nil {
			return err
		}
	}
	if issuer := issuerOf(next.chain[0], used.chain[1:]); issuer != nil && len(next.chain) == 1 && !f.Peer {
		return fmt.Errorf("the intermediate certificate %q is missing from the file", issuer.Subject)
	}
	return nil
}

func checkPeriod(c *x509.Certificate) error {
	if now := time.Now(); now.Before(c.NotBefore) || now.After(c.NotAfter) {
		return fmt.Errorf("the certificate %q is valid only from %v until %v", c.Subject, c.NotBefore, c.NotAfter)
	}
	return nil
}

func (f *Files) checkPurpose(m *material) error {
	switch usages := m.chain[0].ExtKeyUsage; {
	case f.Peer:
		if err := Verify(m.chain, m.cas); err != nil {
			return fmt.Errorf("check it against the CAs in %s: %w", f.ca, err)
		}
		return nil
	case len(usages) == 0, slices.Contains(usages, x509.ExtKeyUsageServerAuth),
		slices.Contains(usages, x509.ExtKeyUsageAny):
		return nil
	}
	return errors.New("the certificate's extended key usage lacks serverAuth")
}

func (f *Files) checkHost(m *material) error {
	if f.Host == "" {
		return nil
	}
	return m.chain[0].VerifyHostname(f.Host)
}

func checkIssuer(m *material) error {
	if issuer := issuerOf(m.chain[0], m.chain[1:]); issuer != nil {
		return checkPeriod(issuer)
	}
	return nil
}

// issuerOf returns the intermediate certificate that has signed the leaf, or nil. It prefers a valid certificate.
func issuerOf(leaf *x509.Certificate, candidates []*x509.Certificate) (issuer *x509.Certificate) {
	for _, c := range candidates {
		signed := !bytes.Equal(c.RawIssuer, c.RawSubject) && leaf.CheckSignatureFrom(c) == nil
		if signed && (issuer == nil || checkPeriod(c) == nil) {
			issuer = c
		}
	}
	return issuer
}

// checkCAs returns an error if the CA file has no CA that is valid now.
func checkCAs(m *material) (err error) {
	for _, ca := range m.authorities {
		if err = checkPeriod(ca); err == nil {
			break
		}
	}
	return err
}
