package clusterctl

import (
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/engine/metadata"
)

// TestRemoveNodeFailures checks how RemoveNode fails if the cluster does not empty the node. The tests of cmd/dyno
// cover the successful sequences, starting from the flags.
func TestRemoveNodeFailures(t *testing.T) {
	status := engine.ClusterStatus{
		Level: metadata.LevelSites, Brokers: []engine.BrokerStatus{{Node: 3, State: engine.StateServing, Holds: 1}},
	}
	for _, c := range []struct {
		code       int    // the status of the response to a plan request
		body, want string // the body of that response, and a substring of the error
		plans      int
	}{
		{http.StatusOK, "{}", "emptying it was cancelled", 1},
		{http.StatusConflict, "no majority", "no majority", planAttempts},
		{http.StatusNotFound, notFoundBody, "older dyno", planAttempts},
	} {
		plans := 0
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch r.URL.Path {
			case "/cluster":
				_ = json.NewEncoder(w).Encode(status)
			case "/cluster/rebalance":
				plans++
				http.Error(w, c.body, c.code)
			default:
				t.Errorf("unexpected request for %s", r.URL)
			}
		}))
		client := Client{Admin: node.Listener.Addr().String(), Out: io.Discard, Progress: io.Discard}
		err := client.RemoveNode(t.Context(), 3)
		node.Close()
		if exitcode.Of(err) != exitcode.Unavailable || !strings.Contains(err.Error(), c.want) || plans != c.plans {
			t.Errorf("got %v after %d plans, want %q after %d", err, plans, c.want, c.plans)
		}
	}
}

// TestPasswordStaysPrivate checks that a password travels neither over plain HTTP nor to the target of a redirect.
func TestPasswordStaysPrivate(t *testing.T) {
	noPassword := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if _, _, sent := r.BasicAuth(); sent {
			t.Errorf("%s has received the password", r.Host)
		}
	})
	plain, other := httptest.NewServer(noPassword), httptest.NewTLSServer(noPassword)
	defer plain.Close()
	defer other.Close()
	redirect := httptest.NewTLSServer(http.RedirectHandler(other.URL, http.StatusFound))
	defer redirect.Close()
	trusted := redirect.Client().Transport.(*http.Transport).TLSClientConfig
	for _, c := range []struct {
		node *httptest.Server
		tls  *tls.Config
		want string // a substring of the error
	}{
		{plain, nil, "<nil>"},
		{plain, trusted, "the port does not use TLS"},
		{redirect, trusted, "Found"},
	} {
		client := Client{Admin: c.node.Listener.Addr().String(), TLS: c.tls, User: "alice", Password: "secret"}
		_, err := client.Request(t.Context(), http.MethodGet, "/cluster", nil)
		if !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
	}
}
