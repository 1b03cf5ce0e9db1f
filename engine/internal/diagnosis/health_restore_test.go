package diagnosis

import (
	"strings"
	"testing"

	"dyno/engine/metadata"
)

// A cluster is not healthy while a restore keeps clients out of a topic.
func TestAssessUnfinishedRestore(t *testing.T) {
	f := healthyFacts(t, 1, nil)()
	topic, _ := f.image.Topic("t")
	topic.Configs = map[string]string{metadata.RestoreKey: metadata.RestoreSource("monday", "test", "t")}
	h := assess(f)
	if h.Summary != "critical: restore unfinished" || !strings.Contains(h.Problems[0].Details[0], "backup monday is") {
		t.Errorf("%s: %v", h.Summary, h.Problems)
	}
}
