package loadgen_test

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen"
	"dyno/loadgen/internal/loadtest"
)

// The second commit fails, so its producer must recover. Only committed records are read and count as throughput.
func TestTransactionsSurviveAFailedCommit(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, agents := range []int{0, 2} {
			c, commits := loadtest.Cluster(t), 0
			loadtest.On(c, kmsg.EndTxn, func(r kmsg.Request) (kmsg.Response, error, bool) {
				if r.(*kmsg.EndTxnRequest).Commit {
					commits++
				}
				resp := r.ResponseKind().(*kmsg.EndTxnResponse)
				resp.ErrorCode = kerr.UnknownServerError.Code
				return resp, nil, r.(*kmsg.EndTxnRequest).Commit && commits == 2
			})
			cfg := loadtest.Records(c, 1200)
			cfg.Transactions, cfg.CommitEvery, cfg.AbortShare = true, 5*time.Millisecond, 0.3
			cfg.Rate, cfg.Consumers, cfg.Spread, cfg.VerifyLive = 4000, 1, 1, agents > 0
			startAgents(t, &cfg, agents)
			r := loadtest.Run(t, cfg)
			n, v := r.Detail.Transactions, r.Detail.Verification
			if n.Committed == 0 || n.Aborted == 0 || n.Unknown != 1 || n.Commit == nil || r.Violation() != "" {
				t.Errorf("%d agents: %+v, violation %q", agents, n, r.Violation())
			}
			if got := r.Detail.Confirmed; got != v.Read || got != *r.Consumed || got+n.Excluded != 1200 ||
				r.E2E == nil {
				t.Errorf("%d agents: %d records confirmed, %d consumed: %+v, %+v", agents, got, *r.Consumed, n, v)
			}
		}
	})
}

// A cluster that never answers a commit does not keep the run from ending.
func TestUnansweredCommitEndsTheRun(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		loadtest.Mute(c, kmsg.EndTxn, 0)
		cfg := loadtest.Config(c)
		cfg.Transactions, cfg.CommitEvery, cfg.Verify, cfg.Producers = true, time.Millisecond, false, 1
		cfg.DrainTimeout = 100 * time.Millisecond
		if r := loadtest.Run(t, cfg); r.Detail.Transactions.Unknown != 1 || r.MsgsPerS != 0 {
			t.Errorf("%v records/s: %+v", r.MsgsPerS, r.Detail.Transactions)
		}
	})
}

// The cluster compacts the topic between the load and the verification.
func TestCompactedTopicIsVerified(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		for _, transactions := range []bool{false, true} {
			c := loadtest.Cluster(t)
			cfg := loadtest.Records(c, 2000)
			cfg.Topic, cfg.Create, cfg.TopicConfigs = "keys", true, map[string]string{"cleanup.policy": "compact"}
			cfg.Workload.Keys, cfg.Tombstones = loadgen.Keys{Kind: "uniform", Count: 50}, 0.2
			cfg.Transactions, cfg.Marked, cfg.Pending = transactions, c.Compact, 100
			r := loadtest.Run(t, cfg)
			if v := r.Detail.Verification; r.Violation() != "" || v.Keys != 50 || v.Read >= r.Acked || v.Foreign != 0 {
				t.Errorf("transactions %t: violation %q: %+v", transactions, r.Violation(), v)
			}
		}
	})
}

// The cluster claims that a commit failed, but lets the verification read the first partition with read_uncommitted.
// The transaction is then visible in that partition only.
func TestTornTransactionIsFound(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t, kfake.NumBrokers(2))
		for partition := range int32(4) {
			if err := c.MoveTopicPartition("t", partition, min(partition, 1)); err != nil {
				t.Fatal(err)
			}
		}
		loadtest.On(c, kmsg.EndTxn, func(r kmsg.Request) (kmsg.Response, error, bool) {
			resp := r.ResponseKind().(*kmsg.EndTxnResponse)
			resp.ErrorCode = kerr.UnknownServerError.Code
			return resp, nil, true
		})
		loadtest.Watch(c, kmsg.Fetch, func(r kmsg.Request) {
			if c.CurrentNode() == 0 {
				r.(*kmsg.FetchRequest).IsolationLevel = 0
			}
		})
		cfg := loadtest.Records(c, 8)
		cfg.Transactions, cfg.CommitEvery, cfg.Producers, cfg.Spread = true, time.Minute, 1, 1
		if r := loadtest.Run(t, cfg); r.Detail.Verification.Torn != 1 || !strings.Contains(r.Violation(), "1 torn") {
			t.Errorf("violation %q: %+v", r.Violation(), r.Detail.Verification)
		}
	})
}
