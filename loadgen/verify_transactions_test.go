package loadgen

import (
	"errors"
	"strings"
	"testing"

	"dyno/loadgen/internal/proof"
)

// The records 0 and 1 are committed, 2 and 3 are aborted, 4 and 5 have an unknown outcome, and 6 is committed.
func TestTransactionsAreAtomic(t *testing.T) {
	for name, c := range map[string]struct {
		read []uint64
		want string // the kind of the offence
	}{
		"unknown is absent":  {[]uint64{0, 1, 6}, ""},
		"unknown is present": {[]uint64{0, 1, 4, 5, 6}, ""},
		"lost":               {[]uint64{0, 1}, "lost"},
		"duplicated":         {[]uint64{0, 1, 1, 6}, "duplicated"},
		"reordered":          {[]uint64{1, 0, 6}, "reordered"},
		"aborted":            {[]uint64{0, 1, 3, 6}, "aborted"},
		"torn":               {[]uint64{0, 1, 4, 6}, "torn"},
	} {
		for _, live := range []bool{false, true} {
			a, ledger := auditorOf(Config{VerifyLive: live}, 7)
			for seq := range uint64(7) {
				ledger.Settle(0, seq, proof.Acked)
			}
			ledger.Parts[0].Uncommitted = []proof.Span{{From: 2, To: 4, Transaction: 1, Aborted: true},
				{From: 4, To: 6, Transaction: 2}}
			a.records(0, stamped(c.read...))
			checkOffence(t, name, a.finish(), c.want)
		}
	}
}

// A transaction is torn if one partition shows all of its records and another partition shows none.
func TestTornAcrossPartitions(t *testing.T) {
	sum := &Verification{}
	for _, read := range [][]uint64{{0}, nil} {
		a, ledger := auditorOf(Config{}, 1)
		ledger.Settle(0, 0, proof.Acked)
		ledger.Parts[0].Uncommitted = []proof.Span{{To: 1}}
		a.records(0, stamped(read...))
		checkOffence(t, "one partition", a.finish(), "")
		sum.add(&a.v)
	}
	checkOffence(t, "both partitions", sum, "torn")
}

func TestBadTransactionsAndCompaction(t *testing.T) {
	compact := func(c Config) Config {
		c.Create, c.Verify, c.TopicConfigs = true, true, map[string]string{"cleanup.policy": "compact"}
		return c
	}
	keyed := Workload{Keys: Keys{Kind: "uniform", Count: 10_000_000}}
	for want, cfg := range map[string]Config{
		"without --transactions":   {AbortShare: 0.1},
		"abort share 2":            {Transactions: true, AbortShare: 2},
		"commit interval -1ns":     {Transactions: true, CommitEvery: -1},
		"protocol and --acks all":  {Transactions: true, Acks: AcksLeader},
		"--closed-loop exclude":    {Transactions: true, ClosedLoop: 1},
		`isolation "committed"`:    {Isolation: "committed", Consumers: 1},
		"applies only to consumer": {Isolation: ReadCommitted},
		"omit --isolation":         {Transactions: true, VerifyLive: true, Consumers: 1, Isolation: ReadUncommitted},
		"tombstones 2":             {Tombstones: 2, Workload: keyed},
		"add --keys":               {Tombstones: 0.1},
		"generated keys":           compact(Config{}),
		"instead of --verify-live": compact(Config{Workload: keyed, VerifyLive: true}),
		"reliable offsets":         compact(Config{Workload: keyed, Acks: AcksNone}),
		"leave out --agents":       compact(Config{Workload: keyed, Agents: make([]Agent, 1)}),
		"in all topics together":   compact(Config{Workload: keyed, Topics: 7}),
	} {
		cfg.Brokers = []string{"unused"}
		if err := cfg.Validate(); !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}
