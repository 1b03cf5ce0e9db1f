package loadgen_test

import (
	"context"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"

	"dyno/loadgen"
)

// This example sends 1,000 records with acks=all, and reads every record back. Any Kafka cluster can take the place of
// the fake cluster. The result also has the throughput (MsgsPerS) and the latency (Response).
func Example() {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		panic(err)
	}
	defer cluster.Close()

	result, err := loadgen.Run(context.Background(), loadgen.Config{
		Brokers: cluster.ListenAddrs(), ConnectTimeout: time.Minute,
		Topic: "orders", Create: true, Partitions: 4,
		Records: 1000, Verify: true,
		ProbeDuration: -1, // Do not measure the generator's own capacity first.
	})
	if err != nil {
		panic(err)
	}
	v := result.Detail.Verification
	fmt.Printf("%d acknowledged, %d read back\n", result.Acked, v.Read)
	fmt.Printf("%d lost, %d duplicated, %d reordered, %d corrupted\n", v.Lost, v.Duplicated, v.Reordered, v.Corrupted)
	// Output:
	// 1000 acknowledged, 1000 read back
	// 0 lost, 0 duplicated, 0 reordered, 0 corrupted
}
