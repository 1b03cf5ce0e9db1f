package floor

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/goleak"

	"dyno/loadgen"
)

func TestMain(m *testing.M) {
	runtime.GOMAXPROCS(8) // see Cluster.Run
	goleak.VerifyTestMain(m)
}

func open(t *testing.T, cfg Config) *Cluster {
	c, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// The load verifies each record that the rings still hold. The small rings wrap around several times.
func TestLoadIsVerified(t *testing.T) {
	for _, c := range []struct{ nodes, ringBytes int }{{1, 16 << 20}, {3, 16 << 20}, {3, 1 << 20}, {4, 1 << 20}} {
		cluster := open(t, Config{Dir: t.TempDir(), Nodes: c.nodes, RingBytes: c.ringBytes})
		ended := make(chan error)
		go func() { ended <- cluster.Run() }()
		const records = 4000
		result, err := loadgen.Run(t.Context(), loadgen.Config{Brokers: cluster.Brokers(), Topic: "t", Create: true,
			Partitions: 5, RF: min(c.nodes, replicasMax), Records: records, Pending: 32, Spread: 2000,
			ProbeDuration: -1, Verify: true, VerifyLive: true,
			Workload: loadgen.Workload{Size: loadgen.Size{Fixed: 1000}}})
		cluster.Stop()
		if err = errors.Join(err, <-ended); err != nil {
			t.Fatalf("%+v: %v", c, err)
		}
		report := result.Report
		if report.Acked != records || result.Violation() != "" || report.Lost == nil {
			t.Errorf("%+v: %d records acknowledged, violation %q", c, report.Acked, result.Violation())
		}
		if holdsAll := c.ringBytes > records*2000; holdsAll && report.Unchecked != nil && *report.Unchecked > 0 {
			t.Errorf("%+v: %d records were not read back", c, *report.Unchecked)
		}
	}
}

// The test runs the steps of the nodes itself, so that it sees the state between them.
func TestAcknowledgementNeedsTwoCopies(t *testing.T) {
	dir := t.TempDir()
	c := open(t, Config{Dir: dir, Nodes: 3, RingBytes: 1 << 20})
	c.createTopics(&kmsg.CreateTopicsRequest{
		Topics: []kmsg.CreateTopicsRequestTopic{{Topic: "t", NumPartitions: 1, ReplicationFactor: 3}}})
	conn, err := net.Dial("tcp", c.Brokers()[0])
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	const value = "the value of the record"
	request := &kmsg.ProduceRequest{Version: 3, Acks: -1, Topics: []kmsg.ProduceRequestTopic{{Topic: "t",
		Partitions: []kmsg.ProduceRequestTopicPartition{{Records: append(make([]byte, batchHeaderBytes), value...)}}}}}
	if _, err := conn.Write(kmsg.NewRequestFormatter().AppendRequest(nil, request, 1)); err != nil {
		t.Fatal(err)
	}
	stepUntil := func(n *node, done func() bool) {
		for !done() {
			if err := n.step(); err != nil {
				t.Fatal(err)
			}
		}
	}
	stored := func(n *node) func() bool {
		return func() bool {
			file, _ := os.ReadFile(filepath.Join(dir, fmt.Sprint("node-", n.id+1), ringName))
			return bytes.Contains(file, []byte(value))
		}
	}
	leader, follower := c.nodes[0], c.nodes[2]
	stepUntil(leader, stored(leader))
	if len(leader.clients[0].replies) != 1 || leader.committedBatches(leader.led("t", 0)) != 0 {
		t.Fatal("the leader has committed a batch that no follower has")
	}
	stepUntil(follower, stored(follower))
	stepUntil(leader, func() bool { return len(leader.clients[0].replies) == 0 })
	fetch := &kmsg.FetchRequest{MinBytes: 1000, Topics: []kmsg.FetchRequestTopic{{Topic: "t",
		Partitions: []kmsg.FetchRequestTopicPartition{{}}}}}
	if got, want := leader.missingBytes(fetch), int64(1000-batchHeaderBytes-len(value)); got != want {
		t.Errorf("a fetch waits for %d more bytes, want %d", got, want)
	}
	conn.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := conn.Read(make([]byte, 1)); err != nil {
		t.Errorf("no response after two nodes have the batch: %v", err)
	}
}
