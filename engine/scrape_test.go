package engine

import (
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/wal/vfs"
)

// nodeWithGroups starts a node on which many groups have read all partitions of a topic. Only the group "zz", which is
// last in the alphabet, has a lag.
func nodeWithGroups(t testing.TB, groups int, partitions int32) *Node {
	cfg := testConfig(t, vfs.NewMem(1))
	cfg.WAL = WALConfig{SegmentBytes: 8 << 20}
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(Format(cfg.FS, testDir, "bed", 1))
	n, err := Open(cfg)
	check(err)
	t.Cleanup(func() { check(n.Close()) })
	connect := func() *kgo.Client {
		return newClient(t, kgo.SeedBrokers(n.KafkaAddr()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	}
	cl, ctx := connect(), t.Context()
	_, err = kadm.NewClient(cl).CreateTopic(ctx, partitions, 1, nil, "t")
	check(err)
	check(cl.ProduceSync(ctx, &kgo.Record{Topic: "t"}).FirstErr())
	var offsets kadm.Offsets
	for p := range partitions {
		offsets.AddOffset("t", p, 0, -1)
	}
	check(kadm.NewClient(cl).CommitAllOffsets(ctx, "zz", offsets))
	offsets.AddOffset("t", 0, 1, -1)
	const clients = 32
	var commits sync.WaitGroup
	for first := range clients {
		adm := kadm.NewClient(connect())
		commits.Go(func() {
			for i := first; i < groups; i += clients {
				if err := adm.CommitAllOffsets(ctx, fmt.Sprint("app-", i), offsets); err != nil {
					t.Error(err)
					return
				}
			}
		})
	}
	commits.Wait()
	return n
}

func scrapeLaggingGroup(t testing.TB, n *Node) {
	const want = `dyno_group_lag_records{group="zz",topic="t"} 1`
	if code, body := fetchPage(t, http.MethodGet, n.AdminAddr(), "/metrics"); !strings.Contains(body, want) {
		t.Errorf("the metrics lack %s; the status is %d", want, code)
	}
}

func TestLaggingGroupAmongManyOffsets(t *testing.T) {
	simulate(t, func(t *testing.T) {
		scrapeLaggingGroup(t, nodeWithGroups(t, 510, 100))
	})
}

// BenchmarkScrape measures the first scrape of a node, which cannot share an earlier result. Use -benchtime 1x.
func BenchmarkScrape(b *testing.B) {
	for _, groups := range []int{8_000, 80_000} {
		b.Run(fmt.Sprint("groups=", groups), func(b *testing.B) {
			useSockets(b)
			b.ReportAllocs()
			for range b.N {
				b.StopTimer()
				n := nodeWithGroups(b, groups, 10)
				runtime.GC()
				b.StartTimer()
				scrapeLaggingGroup(b, n)
			}
		})
	}
}
