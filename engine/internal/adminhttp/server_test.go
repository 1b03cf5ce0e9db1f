package adminhttp

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dyno/engine/internal/health"
	"dyno/engine/internal/membership"
	"dyno/engine/internal/metastore/metatest"
)

func TestRoutesDuringTheStart(t *testing.T) {
	n := metatest.Start(t, "")
	n.Life.SetProgress("step 3")
	members := membership.NewManager(membership.Config{Dir: n.Dir, Meta: n.Meta})
	damage := func() []Damage { return []Damage{{Topic: "t", State: "lost"}} }
	cfg := Config{Dir: n.Dir, Life: n.Life, Meta: n.Meta, Members: members, Damage: damage,
		View: health.New(health.Config{Node: 1, Image: n.Meta.Image})}
	routes := (&Server{Config: cfg}).mux()
	for _, c := range []struct {
		method, url string
		code        int
		body        string
	}{
		{"GET", "/healthz", http.StatusOK, "ok"},
		{"GET", "/readyz", http.StatusServiceUnavailable, "step 3"},
		{"GET", "/metrics", http.StatusOK, "\ndyno_serving 0\n"},
		{"GET", "/", http.StatusOK, "step 3"},
		{"GET", "/cluster/health", http.StatusOK, "critical: records lost, node starting"},
		{"GET", "/other", http.StatusNotFound, ""},
		{"POST", "/cluster/add-node?node=2", http.StatusServiceUnavailable, "step 3"},
		{"GET", "/cluster/add-node?node=2", http.StatusMethodNotAllowed, ""},
		{"POST", "/cluster/recover?lost=x", http.StatusBadRequest, "want a number"},
		{"POST", "/cluster/recover?lost=2", http.StatusConflict, "recovery refused"},
	} {
		w := httptest.NewRecorder()
		routes.ServeHTTP(w, httptest.NewRequest(c.method, c.url, nil))
		if w.Code != c.code || !strings.Contains(w.Body.String(), c.body) {
			t.Errorf("%s %s: %d %q, want %d %q", c.method, c.url, w.Code, w.Body, c.code, c.body)
		}
	}
}

// disconnected is a client that has closed its connection before the response.
type disconnected struct{ codes []int }

func (*disconnected) Header() http.Header       { return http.Header{} }
func (*disconnected) Write([]byte) (int, error) { return 0, net.ErrClosed }
func (d *disconnected) WriteHeader(code int)    { d.codes = append(d.codes, code) }

// A status code after a failed write would be the second status of the response, which net/http logs as an error.
func TestClientDisconnects(t *testing.T) {
	var w disconnected
	if writeJSON(&w, Status{}); len(w.codes) > 0 {
		t.Errorf("status %v was sent after the body", w.codes)
	}
}

func TestIsSet(t *testing.T) {
	for query, want := range map[string]bool{"": false, "x=": false, "x=false": false, "x=0": false, "x=true": true,
		"x=yes": true} {
		if got := isSet(httptest.NewRequest("POST", "/?"+query, nil), "x"); got != want {
			t.Errorf("%q: got %v, want %v", query, got, want)
		}
	}
}
