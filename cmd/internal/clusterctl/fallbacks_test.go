package clusterctl

import (
	"encoding/json"
	"strings"
	"testing"

	"dyno/engine"
)

func TestStatusListsFallbacks(t *testing.T) {
	const health = `{"nodes": [{"node": 1}, {"node": 2, "fallbacks": [{"feature": "F", "cause": "C", "effect": "E"}]}]}`
	var s engine.ClusterStatus
	if err := json.Unmarshal([]byte(health), &s.Health); err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	if err := printStatus(&out, &s); err != nil || !strings.Contains(out.String(), "Node 2 runs without F (C): E.\n") {
		t.Errorf("%v:\n%s", err, &out)
	}
}
