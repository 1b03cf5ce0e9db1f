package clusterctl

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"dyno/engine"
	"dyno/engine/metadata"
	"dyno/internal/exitcode"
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
