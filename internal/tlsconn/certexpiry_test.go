package tlsconn

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"log/slog"
	"regexp"
	"testing"
	"time"

	"dyno/internal/problem"
)

func TestWatch(t *testing.T) {
	type list = []*x509.Certificate
	start := time.Now()
	day := func(n int) time.Time { return start.AddDate(0, 0, n) }
	ca, other := NewAuthority("ca", day(1000)), NewAuthority("other", day(5000))
	leaf := func(ca *Certificate, days int) *x509.Certificate {
		return ca.Issue(pkix.Name{CommonName: "node"}, day(days)).cert
	}
	renewed := *ca.cert
	renewed.NotAfter = day(5000)
	board, log := problem.NewBoard(slog.New(slog.DiscardHandler))
	for _, c := range []struct {
		name       string
		chain, cas list
		day        int
		want       string
	}{
		{"expiring", list{leaf(ca, 365)}, nil, 336, `^certificate_expiring.*"CN=node" expires`},
		{"far from expiry", list{leaf(ca, 365)}, nil, 334, "^$"},
		{"expired", list{leaf(ca, 365)}, list{ca.cert}, 366, `^certificate_invalid.*"CN=node" expired`},
		{"short-lived", list{leaf(ca, 8)}, nil, 5, "^$"},
		{"short-lived and overdue", list{leaf(ca, 8)}, nil, 7, "^certificate_expiring"},
		{"too early", list{leaf(ca, 365)}, nil, -2, "^certificate_invalid.*not valid before"},
		{"intermediate", list{leaf(ca, 2000), ca.cert}, list{other.cert}, 1001, "^certificate_invalid.*CN=ca"},
		{"expiring CA", list{leaf(other, 2000)}, list{ca.cert}, 990, "^certificate_expiring.*CN=ca"},
		{"only CA", list{leaf(other, 2000)}, list{ca.cert}, 1001, "^certificate_invalid.*CN=ca"},
		{"own CA", list{leaf(ca, 2000)}, list{other.cert, ca.cert}, 1001, "^certificate_invalid.*CN=ca"},
		{"unused CA", list{leaf(other, 2000)}, list{other.cert, ca.cert}, 1001, "^certificate_expiring.*expired"},
		{"renewed CA", list{leaf(ca, 2000)}, list{ca.cert, &renewed}, 1001, "^$"},
	} {
		read := func() InUse { return InUse{Chain: c.chain, CAs: c.cas} }
		w := Watch{Log: log, Ports: map[string]func() InUse{"port": read}}
		w.Check(day(c.day))
		got := ""
		for _, found := range board.List() {
			got += fmt.Sprint(found.Name, found.Details)
		}
		if !regexp.MustCompile(c.want).MatchString(got) {
			t.Errorf("%s: %q, want %s", c.name, got, c.want)
		}
	}
}
