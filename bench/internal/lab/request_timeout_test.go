package lab

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/memnet"
)

// freezable is a connection whose requests get no answer once frozen is set.
type freezable struct {
	net.Conn
	frozen *atomic.Bool
}

func (c freezable) Write(p []byte) (int, error) {
	if c.frozen.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// A producer with five requests in flight leaves a frozen leader after one timeout. A request for metadata can go to
// the frozen broker too, and then adds half of a timeout.
func TestRequestTimeoutLeavesAFrozenBroker(t *testing.T) {
	for range 16 { // The client picks the broker for its metadata at random.
		synctest.Test(t, leaveFrozenBroker)
	}
}

func leaveFrozenBroker(t *testing.T) {
	const timeout, pause = 2 * time.Second, 50 * time.Millisecond
	var network memnet.Network
	cluster, err := kfake.NewCluster(kfake.Ports(9092, 9093), kfake.ListenFn(network.ListenOn),
		kfake.SeedTopics(1, "t"))
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	var frozen atomic.Bool
	leader := cluster.LeaderFor("t", 0)
	dial := func(ctx context.Context, kind, address string) (net.Conn, error) {
		conn, err := network.DialContext(ctx, kind, address)
		if err == nil && address == cluster.ListenAddrs()[leader] {
			conn = freezable{conn, &frozen}
		}
		return conn, err
	}
	producer, err := kgo.NewClient(append(requestTimeoutOpts(timeout, dial), kgo.DefaultProduceTopic("t"),
		kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.ProducerLinger(0), kgo.MetadataMinAge(pause),
		kgo.DisableClientMetrics(), kgo.RetryBackoffFn(func(int) time.Duration { return pause }))...)
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close()
	if err := producer.ProduceSync(t.Context(), &kgo.Record{}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	frozen.Store(true)
	if err := cluster.MoveTopicPartition("t", 0, 1-leader); err != nil {
		t.Fatal(err)
	}
	begun, all := time.Now(), kgo.AbortingFirstErrPromise(producer)
	for range 10 {
		producer.Produce(t.Context(), &kgo.Record{}, all.Promise())
		time.Sleep(pause)
	}
	if err := all.Err(); err != nil || time.Since(begun) < timeout || time.Since(begun) > 2*timeout {
		t.Errorf("the records took %v: %v", time.Since(begun), err)
	}
}
