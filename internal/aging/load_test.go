package aging

import (
	"errors"
	"reflect"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
)

// start runs ten rounds of one topic against a fake cluster.
func start(t *simtest.T, topic Topic) (*Load, *partition, *kfake.Cluster) {
	fake, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ListenFn(t.Net.ListenOn))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(fake.Close)
	topic.Name, topic.Partitions, topic.Replicas = "t", 2, 1
	topic.Every, topic.Batches, topic.Records, topic.ValueBytes = 1, 2, 3, 50
	plan := Plan{Round: time.Second, Topics: []Topic{topic}}
	l, err := Start(t.Context(), plan, Cluster{fake.ListenAddrs(), t.Net.Dial})
	t.Cleanup(l.Close)
	for round := 0; round < 10 && err == nil; round++ {
		err = l.Round(t.Context())
	}
	if err = errors.Join(err, l.Verify(t.Context())); err != nil || l.Counts().Records != 10*2*2*3 {
		t.Fatalf("the load has the counts %+v and the error %v, want 120 records", l.Counts(), err)
	}
	return l, l.topics[0].partitions[1], fake
}

// Each case makes the load believe in an acknowledged record that the cluster does not have.
func TestVerifyDetectsLosses(t *testing.T) {
	for name, c := range map[string]struct {
		topic Topic
		lose  func(*partition)
	}{
		"a changed batch": {Topic{}, func(p *partition) { p.batches[7].checksum++ }},
		"a missing end":   {Topic{}, func(p *partition) { p.batches = append(p.batches, acknowledged{offset: 60}) }},
		"an early deletion": {Topic{KeptBatches: 4}, func(p *partition) {
			p.batches, p.deleteBelow = append([]acknowledged{{offset: 0}}, p.batches...), 0
		}},
		"an old value":        {Topic{Keys: 50}, func(p *partition) { p.keys[3].checksum++ }},
		"a missing tombstone": {Topic{Keys: 100}, func(p *partition) { p.keys[3] = key{generation: 1} }},
	} {
		simtest.Parallel(t, name, func(t *simtest.T) {
			l, p, _ := start(t, c.topic)
			c.lose(p)
			if err := l.Verify(t.Context()); !errors.Is(err, ErrLost) {
				t.Errorf("Verify returned %v, want ErrLost", err)
			}
		})
	}
}

// A former leader that has restarted answers as a follower, and may not have the records yet.
func TestReplicaThatIsBehindIsNoLoss(t *testing.T) {
	simtest.Run(t, func(t *simtest.T) {
		l, _, fake := start(t, Topic{})
		fake.ControlKey(kmsg.Fetch.Int16(), func(req kmsg.Request) (kmsg.Response, error, bool) { // answers once
			empty := req.ResponseKind().(*kmsg.FetchResponse)
			empty.Topics = []kmsg.FetchResponseTopic{{Partitions: make([]kmsg.FetchResponseTopicPartition, 1)}}
			return empty, nil, true
		})
		if err := l.Verify(t.Context()); err != nil || l.Counts().Retries != 1 {
			t.Errorf("Verify returned %v after %d retries, want success after 1", err, l.Counts().Retries)
		}
	})
}

func TestSeedDeterminesPlan(t *testing.T) {
	for _, kind := range []Kind{Steady, Visiting, Growing, Tiny, Compacting} {
		first, again, other := Generate(kind, 1, 3), Generate(kind, 1, 3), Generate(kind, 2, 3)
		if !reflect.DeepEqual(first, again) || reflect.DeepEqual(first.Topics, other.Topics) {
			t.Errorf("%s: the seeds 1, 1 and 2 generate %+v, %+v and %+v", kind, first, again, other)
		}
	}
}
