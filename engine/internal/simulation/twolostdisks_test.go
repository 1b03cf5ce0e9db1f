package simulation

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine"
	"dyno/internal/sleep"
)

// Nodes 4 and 5 have lost their disks, and with them the majority of a partition. Both wait, and name two ways out.
// The test takes each way as the message describes it.
func TestWaysOutAfterTwoLostDisks(t *testing.T) {
	shared, spared := probeTopic(0), probeTopic(1)
	for advice, follow := range map[string]func(*testing.T, *run, *kgo.Client){
		"delete the topic": func(t *testing.T, r *run, cl *kgo.Client) {
			_, err := kadm.NewClient(cl).DeleteTopic(r.timeout(), shared)
			must(t, err)
		},
		"stop all such nodes and run dyno cluster recover": func(t *testing.T, r *run, _ *kgo.Client) {
			for _, n := range r.c.founders[3:] {
				n.cutPower()
			}
			must(t, eventually(r.timeout(), func() error {
				_, err := r.request(r.timeout(), http.MethodPost, 1, "/cluster/recover?lost=4,5")
				return err
			}))
			for _, node := range []string{"4", "5"} {
				must(t, eventually(r.timeout(), func() error {
					_, err := r.request(r.timeout(), http.MethodPost, 1, "/cluster/add-node?node="+node)
					return err
				}))
			}
			if got := r.consumeAll(t, shared); !slices.Equal(got, []string{"kept"}) {
				t.Errorf("the surviving replica holds %q", got)
			}
		},
	} {
		t.Run(advice, func(t *testing.T) {
			inCluster(t, 5, func(t *testing.T, r *run, cl *kgo.Client) {
				must(t, r.createProbeTopics(cl, []int{1, 4, 5}, []int{1, 2, 4}))
				must(t, produce(r.timeout(), cl, shared, "kept"))
				must(t, produce(r.timeout(), cl, spared, "kept"))
				wiped := r.c.founders[3:]
				for _, n := range wiped {
					n.cutPower()
				}
				sleep.For(context.Background(), fencedWithin)
				for _, n := range wiped {
					must(t, n.format(uint64(10+n.id), engine.Rejoin))
					n.start()
				}
				sleep.For(context.Background(), statusWithin)
				for _, n := range wiped {
					if err := r.ready(n.id); err == nil || !strings.Contains(err.Error(), advice) {
						t.Errorf("node %d says: %v", n.id, err)
					}
				}

				follow(t, r, cl)
				must(t, r.c.serve(r.timeout(), r.c.founders))
				if got := r.consumeAll(t, spared); !slices.Equal(got, []string{"kept"}) {
					t.Errorf("the other topic holds %q", got)
				}
			})
		})
	}
}
