package clusterctl

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/engine/gossip"
)

// TestPrintCluster checks that the gossip state has its own table, which is omitted for a single node, and that the
// upgrade hint appears at the top.
func TestPrintCluster(t *testing.T) {
	s := engine.ClusterStatus{ID: "lab", Level: 1, Upgrade: "so it can be raised", Seen: 1, Controller: 2,
		Brokers: []engine.BrokerStatus{{Node: 3, State: "serving", Kafka: "h:1"}}}
	var out strings.Builder
	if err := printStatus(&out, &s); err != nil || strings.Contains(out.String(), "GOSSIP") {
		t.Errorf("%v\n%s", err, out.String())
	}
	s.Gossip = []gossip.Member{{
		Info: gossip.Info{Node: 3, Peer: "h:2", Kafka: "h:1", Rack: "r",
			Load: gossip.Load{Leaders: 4, Replicas: 5, InBytes: 6, DiskFree: 7_500_000_000}},
		State: gossip.Dead, Since: time.Now().Add(-time.Minute),
	}}
	out.Reset()
	if err := printStatus(&out, &s); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`^cluster lab, level 1, .*\nso it can be raised\n\n`, `(?m)^3 +serving +h:1 `,
		`(?m)^NODE \(GOSSIP\) +STATE `, `(?m)^3 +dead +1m0s +h:2 +h:1 +r +4 +5 +6 +7\.5$`} {
		if !regexp.MustCompile(want).MatchString(out.String()) {
			t.Errorf("no %s in\n%s", want, out.String())
		}
	}
}

// TestVerifyWhileCompacting checks that a partition that compaction keeps changing does not count as different.
func TestVerifyWhileCompacting(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/checksum" {
			w.WriteHeader(http.StatusPreconditionFailed)
			return
		}
		fmt.Fprintf(w, `{"brokers": [{"node": 1, "admin": %q}], "partitions": [{"topic": "t", "replicas": [1]}]}`, r.Host)
	}))
	defer node.Close()
	var out strings.Builder
	c := Client{Admin: node.Listener.Addr().String(), Out: &out}
	if err := c.Verify(t.Context(), ""); exitcode.Of(err) != exitcode.Unavailable ||
		!strings.Contains(out.String(), "not compared: log compaction") {
		t.Errorf("%v\n%s", err, &out)
	}
}
