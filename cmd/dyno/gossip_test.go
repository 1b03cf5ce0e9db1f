package main

import (
	"encoding/json"
	"net/http"
	"os/exec"
	"regexp"
	"slices"
	"testing"
	"time"

	"dyno/engine"
	"dyno/engine/gossip"
)

// TestLongClusterStatusKilled kills one of three processes. The status of another node must show it as suspect and then
// as dead, and as alive again after a restart.
func TestLongClusterStatusKilled(t *testing.T) {
	long(t)
	c := newKilledCluster(t, 3)
	asked, b := c.nodes[0], c.nodes[2]
	believes := func() gossip.State {
		resp, err := http.Get("http://" + asked.http + "/cluster")
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		var s engine.ClusterStatus
		if err := json.NewDecoder(resp.Body).Decode(&s); err != nil {
			t.Fatal(err)
		}
		for _, m := range s.Gossip {
			if m.Node == 3 {
				return m.State
			}
		}
		return ""
	}
	await := func(want gossip.State) (saw []gossip.State) {
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		for deadline := time.Now().Add(time.Minute); ; <-tick.C {
			now := believes()
			if len(saw) == 0 || saw[len(saw)-1] != now {
				saw = append(saw, now)
			}
			if now == want {
				return saw
			}
			if time.Now().After(deadline) {
				t.Fatalf("node 3 was %v, never %s", saw, want)
			}
		}
	}
	await(gossip.Alive)
	b.kill()
	if saw := await(gossip.Dead); !slices.Contains(saw, gossip.Suspect) {
		t.Errorf("node 3 was %v", saw)
	}
	out, err := exec.Command(asked.bin, "cluster", "status", "--admin", asked.http).CombinedOutput()
	if err != nil || !regexp.MustCompile(`(?m)^3 +dead `).Match(out) {
		t.Errorf("%v\n%s", err, out)
	}
	b.start()
	await(gossip.Alive)
}
