package tlsconn

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"
)

// refusalLogEvery limits the log lines about refused certificates, for each port and each refusing side.
const refusalLogEvery = time.Minute

// Refusal is the error of a connection on which one side has refused the certificate of the other side.
type Refusal struct {
	own bool // this node's certificate was refused
	err error
}

// Error implements error.
func (r *Refusal) Error() string { return r.err.Error() }

// Unwrap returns the connection's error.
func (r *Refusal) Unwrap() error { return r.err }

// Explain returns a *Refusal that says whose certificate was refused, or err itself if err has another cause.
func Explain(err error) error {
	failed, ok := errors.AsType[*tls.CertificateVerificationError](err)
	if ok && len(failed.UnverifiedCertificates) > 0 {
		c := failed.UnverifiedCertificates[0]
		return &Refusal{err: fmt.Errorf("this node refuses the certificate %.100q of the CA %.100q: %w", c.Subject,
			c.Issuer, failed.Err)}
	}
	// Package crypto/tls does not export the type of an alert that it has received.
	alert, ok := errors.AsType[*net.OpError](err)
	if ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate") {
		return &Refusal{own: true, err: fmt.Errorf("the other side refuses this node's certificate: %w", alert)}
	}
	return err
}

type refusalLog struct {
	next    time.Time // the earliest time of the next line
	skipped int
}

// LogRefusal logs a connection's error if either side has refused a certificate, and returns that refusal or nil.
func (t *Trust) LogRefusal(address string, err error) *Refusal {
	refusal, ok := errors.AsType[*Refusal](Explain(err))
	if !ok || t == nil {
		return refusal
	}
	if skipped, due := t.logDue(refusal); due {
		t.log.Warn("a certificate was refused", "address", address, "err", refusal, "not_logged", skipped)
	}
	return refusal
}

// logDue reports whether a line may be logged now, and returns the number of lines suppressed since the previous line.
func (t *Trust) logDue(r *Refusal) (skipped int, due bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	l := &t.refusals[0]
	if r.own {
		l = &t.refusals[1]
	}
	if time.Now().Before(l.next) {
		l.skipped++
		return 0, false
	}
	skipped = l.skipped
	*l = refusalLog{next: time.Now().Add(refusalLogEvery)}
	return skipped, true
}
