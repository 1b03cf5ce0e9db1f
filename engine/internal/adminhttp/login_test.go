package adminhttp

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/internal/health"
	"dyno/engine/internal/membership"
	"dyno/engine/internal/metastore/metatest"
	"dyno/internal/access"
)

// guardedServer returns a server whose users are nobody, reader and operator. Their password is "secret".
func guardedServer(t *testing.T, mode access.Mode) *Server {
	var change access.Change
	for user, op := range map[string]access.Operation{
		"nobody": access.AlterConfigs, "reader": access.Describe, "operator": access.Alter,
	} {
		change.SetCredentials = append(change.SetCredentials, access.NewCredentials(user, "secret")...)
		change.AddACLs = append(change.AddACLs, access.ACL{Resource: access.Cluster, Name: access.ClusterName,
			Pattern: kmsg.ACLResourcePatternTypeLiteral, Principal: "User:" + user, Host: "*", Operation: op,
			Permission: kmsg.ACLPermissionTypeAllow})
	}
	policy, err := new(access.Policy).Apply(&change)
	if err != nil {
		t.Fatal(err)
	}
	n := metatest.Start(t, "")
	return &Server{Config: Config{Dir: n.Dir, Life: n.Life, Meta: n.Meta,
		View:    health.New(health.Config{Node: 1, Image: n.Meta.Image}),
		Members: membership.NewManager(membership.Config{Dir: n.Dir, Meta: n.Meta}),
		Guard: access.NewGuard(access.Config{
			Mode: mode, Policy: func() *access.Policy { return policy }, Log: slog.New(slog.DiscardHandler)})}}
}

func statusOf(h http.Handler, pattern, login string, header ...string) int {
	method, path, ok := strings.Cut(strings.TrimSuffix(pattern, "{$}"), " ")
	if !ok {
		method, path = http.MethodGet, pattern
	}
	w, r := httptest.NewRecorder(), httptest.NewRequest(method, path, nil)
	if user, password, ok := strings.Cut(login, ":"); ok {
		r.SetBasicAuth(user, password)
	}
	if len(header) > 0 {
		r.Header.Set(header[0], header[1])
	}
	h.ServeHTTP(w, r)
	return w.Code
}

// Only the probes are open. A read-only user can read the listed routes, and nothing else.
func TestEveryRouteChecksItsPermission(t *testing.T) {
	open := []string{"GET /healthz", "GET /readyz"}
	readable := append(open, "GET /{$}", "GET /cluster/health", "GET /metrics", "GET /status", "GET /cluster")
	s := guardedServer(t, access.Enforce)
	mux := s.mux()
	for _, r := range s.routes() {
		for _, c := range []struct {
			login   string
			allowed []string
			refusal int
		}{
			{"", open, http.StatusUnauthorized}, {"operator:wrong", open, http.StatusUnauthorized},
			{"nobody:secret", open, http.StatusForbidden}, {"reader:secret", readable, http.StatusForbidden},
		} {
			// The node is starting, so its users may be outdated.
			if strings.Contains(r.pattern, "/debug/") {
				if got := statusOf(mux, r.pattern, c.login); got != http.StatusServiceUnavailable {
					t.Errorf("%s during the start: status %d", r.pattern, got)
				}
				s.parts.Store(&Parts{})
			}
			got := statusOf(mux, r.pattern, c.login)
			want := []int{c.refusal}
			if slices.Contains(c.allowed, r.pattern) {
				want = []int{http.StatusOK, http.StatusServiceUnavailable}
			}
			if s.parts.Store(nil); !slices.Contains(want, got) {
				t.Errorf("%s with the login %q: status %d", r.pattern, c.login, got)
			}
		}
	}
	const change = "POST /cluster/upgrade"
	if got := statusOf(mux, change, "operator:secret"); got != http.StatusServiceUnavailable { // The node is starting.
		t.Errorf("an operator gets status %d", got)
	}
	if got := statusOf(mux, change, "operator:secret", "Sec-Fetch-Site", "cross-site"); got != http.StatusForbidden {
		t.Errorf("a page of another site gets status %d", got)
	}
}

func TestAuditOnlyCounts(t *testing.T) {
	s := guardedServer(t, access.Audit)
	if got := statusOf(s.mux(), "GET /metrics", ""); got != http.StatusOK || s.Guard.Stats().Denials != 1 {
		t.Errorf("status %d, %+v", got, s.Guard.Stats())
	}
}
