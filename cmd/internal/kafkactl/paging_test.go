package kafkactl

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
)

// TestManyTopics: no request about the offsets of a group exceeds the 2 MiB that a dyno node accepts.
func TestManyTopics(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		b := newBed(t)
		b.cluster.Control(func(req kmsg.Request) (kmsg.Response, error, bool) {
			if n := len(req.AppendTo(nil)); n > 2<<20 {
				t.Errorf("%s has %d bytes", kmsg.NameForKey(req.Key()), n)
			}
			return nil, nil, false
		})
		var topics []string
		for i := range 9000 {
			topics = append(topics, fmt.Sprintf("%0249d", i))
		}
		if _, _, err := b.listBounds(t.Context(), Position{}, append(topics, "t")...).of("t", 1); err != nil {
			t.Error(err)
		}
		plan := make([]offsetChange, 1500)
		for i := range plan {
			plan[i].Topic = "t"
		}
		if err := b.commitPlan(t.Context(), "g", plan); err != nil || plan[len(plan)-1].Result != "reset" {
			t.Errorf("the last result is %q: %v", plan[len(plan)-1].Result, err)
		}
	})
}
