package simulation

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/sleep"
)

// TestSites checks the behavior that docs/cluster.md describes for two sites with a round trip of 30 ms. The smaller
// site is cut off and reconnects. One topic requires both sites, and the other requires only one.
func TestSites(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, _ *kgo.Client) {
		c, near := r.c, r.newHost()
		c.net.SetDelay(30 * time.Millisecond)
		cl, err := r.newClient(near)
		if err != nil {
			t.Fatal(err)
		}
		defer cl.Close()
		for _, topic := range []string{"one", "both"} {
			r.create(t, cl, topic, map[string]string{"one": "1", "both": "2"}[topic])
			if err := produce(r.timeout(), cl, topic, "before"); err != nil {
				t.Fatal(err)
			}
		}
		sleep.For(r.timeout(), time.Second) // let all replicas learn which records are visible
		small := 2                          // nodes 1 and 3 are the other site
		for _, other := range []int{1, 3, near.ID()} {
			c.net.Cut(small, other, true)
			c.net.Cut(other, small, true)
		}
		if err := produce(r.timeout(), cl, "one", "cut off"); err != nil {
			t.Errorf("produce on the larger site: %v", err)
		}
		waits := make(chan error, 1)
		cl.Produce(r.timeout(), &kgo.Record{Topic: "both", Value: []byte("waits")},
			func(_ *kgo.Record, err error) { waits <- err })
		sleep.For(r.timeout(), 30*time.Second)
		select {
		case err := <-waits:
			t.Fatalf("produce returned while only one site had the record: %v", err)
		default:
		}
		if got := r.consumeAll(t, "both"); len(got) != 1 || got[0] != "before" {
			t.Errorf("with one site cut off, a consumer read %q, want only the first record", got)
		}
		refused, err := r.newClient(near, kgo.RequiredAcks(kgo.LeaderAck()), kgo.DisableIdempotentWrite(),
			kgo.RecordRetries(0))
		if err != nil {
			t.Fatal(err)
		}
		defer refused.Close()
		if err := produce(r.timeout(), refused, "both", "refused"); !errors.Is(err, kerr.NotEnoughReplicas) {
			t.Errorf("acks=1 with one site cut off: %v, want NOT_ENOUGH_REPLICAS", err)
		}
		c.net.Heal()
		if err := <-waits; err != nil {
			t.Errorf("the pending produce failed after the network healed: %v", err)
		}
		if got := r.consumeAll(t, "both"); len(got) != 2 {
			t.Errorf("after the network healed, a consumer read %q, want 2 records", got)
		}
	})
}

// A transaction that needs both sites commits, although other nodes coordinate its consumer groups.
func TestTransactionOnTwoSites(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, r *run, cl *kgo.Client) {
		r.c.net.SetDelay(30 * time.Millisecond)
		r.create(t, cl, "both", "2")
		groups := []string{"a", "b", "c", "d", "e", "f"}
		kadm.NewClient(cl).FindGroupCoordinators(r.timeout(), groups...) // creates the internal topic
		producer, err := r.newClient(r.newHost(), kgo.TransactionalID("x"))
		if err != nil {
			t.Fatal(err)
		}
		defer producer.Close()
		for _, group := range groups {
			err := errors.Join(producer.Ping(r.timeout()), producer.BeginTransaction(),
				produce(r.timeout(), producer, "both", group))
			id, epoch, idErr := producer.ProducerID(r.timeout())
			add := kmsg.AddOffsetsToTxnRequest{TransactionalID: "x", ProducerID: id, ProducerEpoch: epoch, Group: group}
			added, addErr := add.RequestWith(r.timeout(), producer)
			if addErr == nil {
				addErr = kerr.ErrorForCode(added.ErrorCode)
			}
			if err := errors.Join(err, idErr, addErr, producer.EndTransaction(r.timeout(), kgo.TryCommit)); err != nil {
				t.Fatalf("the transaction with the group %s: %v", group, err)
			}
		}
	})
}

func produce(ctx context.Context, cl *kgo.Client, topic, value string) error {
	return cl.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(value)}).FirstErr()
}

func (r *run) create(t *testing.T, cl *kgo.Client, topic, sites string) {
	t.Helper()
	configs := map[string]*string{"min.insync.sites": &sites}
	if _, err := kadm.NewClient(cl).CreateTopic(r.timeout(), 1, 3, configs, topic); err != nil {
		t.Fatal(err)
	}
}

// consumeAll returns the values that a new consumer reads from a topic within ten seconds.
func (r *run) consumeAll(t *testing.T, topic string) (values []string) {
	t.Helper()
	cl, err := r.newClient(r.newHost(), kgo.ConsumeTopics(topic), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	ctx, cancel := context.WithTimeout(r.timeout(), 10*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(rec *kgo.Record) { values = append(values, string(rec.Value)) })
	}
	return values
}
