package lint_test

import (
	"regexp"
	"strings"
	"testing"
)

var unlimitedServer = regexp.MustCompile(`[^.\w]http\.(Server\{|(ListenAnd)?Serve(TLS)?\()`)

// Package net/http accepts a body of any size, and waits for it without a timeout.
func TestHTTPServersHaveLimits(t *testing.T) {
	atRoot(t)
	for _, f := range load(t).files {
		if f.test || f.dir == "internal/httplimit" || strings.HasPrefix(f.dir, "check/") {
			continue
		}
		if found := unlimitedServer.Find(f.text); found != nil {
			t.Errorf("%s: use httplimit.NewServer instead of %q", f.name, found)
		}
	}
}
