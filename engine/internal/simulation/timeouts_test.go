package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine"
	"dyno/internal/sleep"
)

// TestTimeouts checks that a leader that is unreachable for one second is replaced with the LAN preset, and kept with
// the WAN preset.
func TestTimeouts(t *testing.T) {
	for preset, kept := range map[engine.Timeouts]bool{engine.TimeoutsLAN: false, engine.TimeoutsWAN: true} {
		t.Run(string(preset), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &run{t: newTrace()}
				c, err := newCluster(1, 3, r.t)
				if err != nil {
					t.Fatal(err)
				}
				defer c.close()
				r.c, c.timeouts = c, preset
				if err := c.serve(r.timeout(), c.founders); err != nil {
					t.Fatal(err)
				}
				before := r.controller(t, 1)
				for _, n := range c.founders {
					c.net.Cut(before, n.id, true)
					c.net.Cut(n.id, before, true)
				}
				sleep.For(r.timeout(), time.Second)
				c.net.Heal()
				sleep.For(r.timeout(), time.Second)
				if after := r.controller(t, 1); (after == before) != kept {
					t.Errorf("node %d led before, and node %d after", before, after)
				}
			})
		})
	}
}

// A leader that is cut off from its followers sends the client to the next leader, however long the client would wait.
func TestCutOffLeaderAnswersListOffsets(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		r.create(t, cl, "t", "1")
		sleep.For(r.timeout(), 10*time.Second) // The partition becomes idle.
		topics, err := kadm.NewClient(cl).ListTopics(r.timeout(), "t")
		if err != nil {
			t.Fatal(err)
		}
		leader := int(topics["t"].Partitions[0].Leader)
		r.c.isolate(leader)
		req := kmsg.NewPtrListOffsetsRequest()
		req.TimeoutMillis = 20_000
		req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: "t",
			Partitions: []kmsg.ListOffsetsRequestTopicPartition{{CurrentLeaderEpoch: -1, Timestamp: -1}}}}
		resp, err := req.RequestWith(r.timeout(), cl.Broker(leader))
		if err == nil {
			err = kerr.ErrorForCode(resp.Topics[0].Partitions[0].ErrorCode)
		}
		if !errors.Is(err, kerr.NotLeaderForPartition) {
			t.Errorf("ListOffsets: %v, want NOT_LEADER_OR_FOLLOWER", err)
		}
	})
}

func (r *run) controller(t *testing.T, asked int) int {
	t.Helper()
	ctx, cancel := context.WithTimeout(r.timeout(), 10*time.Second)
	defer cancel()
	page, err := r.request(ctx, http.MethodGet, asked, "/cluster")
	if err != nil {
		t.Fatal(err)
	}
	var s engine.ClusterStatus
	if err := json.Unmarshal(page, &s); err != nil || s.Controller == 0 {
		t.Fatalf("%s: %v", page, err)
	}
	return int(s.Controller)
}
