package loadgen

import (
	"errors"
	"strings"
	"testing"
)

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
