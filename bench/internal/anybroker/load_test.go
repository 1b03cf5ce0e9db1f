package anybroker

import (
	"strings"
	"testing"
	"time"

	"dyno/loadgen"
)

func TestAgentsCompareACompactedWorkload(t *testing.T) {
	for agents, policy := range map[int]string{0: "compact,delete", 2: "delete"} {
		l := &Load{Lane: LaneClusters, Agents: agents, Config: loadgen.Config{Rate: 100,
			TopicConfigs: map[string]string{"cleanup.policy": "compact,delete"},
			Workload:     loadgen.Workload{Keys: loadgen.Keys{Kind: "uniform"}}}}
		var notes strings.Builder
		err := l.Prepare(time.Second, time.Second, &notes)
		noted := strings.Contains(notes.String(), "not compacted")
		got := l.Config.TopicConfigs["cleanup.policy"]
		if err != nil || !l.Config.Verify || got != policy || noted != (agents > 0) {
			t.Errorf("%d agents: error %v, configs %v, notes %q", agents, err, l.Config.TopicConfigs, notes.String())
		}
	}
}
