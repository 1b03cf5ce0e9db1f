package engine_test

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine"
	"dyno/wal/vfs"
)

// openBroker starts a broker for a test. Its disk is in memory and it picks free ports, so each test can have its own
// broker. For real files, use vfs.OS() and t.TempDir().
func openBroker() (*engine.Node, error) {
	disk := vfs.NewMem(1)
	if err := engine.Format(disk, "data", "test-cluster", 1); err != nil {
		return nil, err
	}
	return engine.Open(engine.Config{
		FS: disk, DataDir: "data",
		KafkaAddr: "127.0.0.1:0", AdminAddr: "127.0.0.1:0",
		WAL: engine.WALConfig{SegmentBytes: 4 << 20},
		Log: slog.New(slog.DiscardHandler),
	})
}

// This example is the body of a Go test with an embedded broker. Any Kafka client can connect to the broker.
func Example() {
	broker, err := openBroker()
	panicOn(err)
	defer broker.Close()

	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.KafkaAddr()), kgo.DefaultProduceTopic("orders"))
	panicOn(err)
	defer client.Close()
	_, err = kadm.NewClient(client).CreateTopic(ctx, 1, 1, nil, "orders")
	panicOn(err)
	client.AddConsumeTopics("orders")

	panicOn(client.ProduceSync(ctx, kgo.StringRecord("tea"), kgo.StringRecord("coffee")).FirstErr())
	for read := 0; read < 2; {
		fetches := client.PollFetches(ctx)
		panicOn(fetches.Err())
		for _, r := range fetches.Records() {
			fmt.Printf("offset %d: %s\n", r.Offset, r.Value)
			read++
		}
	}
	// Output:
	// offset 0: tea
	// offset 1: coffee
}

func panicOn(err error) {
	if err != nil {
		panic(err)
	}
}
