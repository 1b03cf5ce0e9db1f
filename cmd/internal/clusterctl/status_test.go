package clusterctl

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"dyno/cmd/internal/exitcode"
)

func TestStatus(t *testing.T) {
	const cluster = `{"id": "lab", "seen_by": 1, "brokers": [{"node": 2, "state": "serving", "leads": 4, "rack": "r\u001b"}],
		"partitions": [{"topic": "still", "leader": 2, "replicas": [1, 2], "isr": [1, 2]},
			{"topic": "moving", "replicas": [2, 3], "adding": [3]}]}`
	const health = `{"summary": "critical: no majority", "stale": true, "nodes": [{"node": 2, "state": "down"}],
		"topics": [{"name": "still", "cleanup_policy": "compact"}], "open_transactions": 12, "transactions":
			[{"id": "x\u001b", "state": "Ongoing", "age_ms": 61500, "topics": ["a", "b"], "more_topics": 1}],
		"problems": [{"title": "No majority", "count": 3, "details": ["a\u001b[2J\nb"], "action": "Start."}]}`
	const busy = `{"summary": "healthy", "nodes": [{"node": 1}, {"node": 3, "disk_use": {}}, {"node": 2, "disk_use": {
		"limit_bytes_per_second": 20000000, "bytes_per_second": {"commit": 2000000, "x\u001b": 15000000},
		"operations_per_second": 900, "unsorted_bytes": 3000000000, "saturated_percent": 80, "bottleneck": true}}]}`
	for _, c := range []struct {
		name            string
		client          Client
		cluster, health string // empty if the node does not serve the route
		want, not       string
	}{
		{"text", Client{}, cluster, health, `^critical: no majority\n\nNo majority\n  a.\[2J b\n  There are 2 more.\n` +
			`  What to do: Start.(?s:.*)out of date(?s:.*)\n2 +down +r. +0 (?s:.*)\nmoving +0 `, "still|serving|\x1b"},
		{"all partitions", Client{Partitions: true}, cluster, health, `\nstill +0 +unknown +0 +1,2 +1 +2 `, "--partitions"},
		{"cleanup policy", Client{Partitions: true}, cluster, health, `\nstill .* compact\n`, "moving.*compact"},
		{"transactions", Client{}, cluster, health, `open transactions: 12(?s:.*)\nx. +Ongoing +1m1s +a,b and 1 more\n`,
			"\x1b"},
		{"JSON", Client{JSON: true}, cluster, health, `(?s)^\{.*"still".*"summary": "critical: no majority"`, "serving"},
		{"disk use", Client{}, cluster, busy, `\nnode 3 +unknown .* nothing\n` +
			`node 2 +20.*/s +900 +3.* x. 15.*/s, commit 2.*/s\nThe disk of node 2 was the bottleneck for 80 %`,
			"\nnode 1|disk of node 3|\x1b"},
		{"older node", Client{}, cluster, "", `^critical: no majority`, "What to do"},
		{"starting node", Client{}, "", health, `^critical: no majority\n`, "NODE"},
		{"starting node, JSON", Client{JSON: true}, "", health, `^$`, "."},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			body := map[string]string{"/cluster": c.cluster, "/cluster/health": c.health}[r.URL.Path]
			if body == "" {
				http.NotFound(w, r)
			} else {
				_ = json.NewEncoder(w).Encode(json.RawMessage(body))
			}
		}))
		var out strings.Builder
		c.client.Admin, c.client.Out = node.Listener.Addr().String(), &out
		err := c.client.Status(t.Context())
		node.Close()
		if c.cluster != "" && err != nil || c.cluster == "" && exitcode.Of(err) != exitcode.Unavailable {
			t.Errorf("%s: %v", c.name, err)
		}
		got := out.String()
		if !regexp.MustCompile(c.want).MatchString(got) || regexp.MustCompile(c.not).MatchString(got) {
			t.Errorf("%s: want %s without %q:\n%s", c.name, c.want, c.not, got)
		}
	}
}
