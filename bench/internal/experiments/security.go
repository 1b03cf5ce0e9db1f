package experiments

import (
	"context"
	"fmt"
	"maps"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/scenario"
)

var security = definition{
	purpose: "the cost of SASL_SSL and 1,000 ACLs vs. plaintext and Apache Kafka, and the accuracy of quotas",
	question: "How much sustained throughput does dyno keep with SASL_SSL, TLS between nodes and 1,000 ACLs, and how " +
		"does it compare with Apache Kafka with the same security settings? Does a quota hold a greedy client at its " +
		"limit without slowing another user?",
	expectation: "If the CPU is the limit, dyno keeps 0.65x of its plaintext throughput. Encryption costs CPU time " +
		"per byte, so consumers of large records lose the most. dyno sustains 2x the throughput of Kafka, although " +
		"only dyno syncs. A quota holds a producer and a consumer within 5 % of the limit, and a second user keeps " +
		"its throughput and its p99.",
	build: buildSecurity,
}

// securityMeans explains the values and the limits of the security experiment. Each result stores these explanations.
var securityMeans = map[string]any{
	"secure_is": "SASL_SSL with SCRAM-SHA-512, mutual TLS between nodes, TLS 1.3 with AES-128-GCM, and 1,000 ACLs; " +
		"the load runs as a user who is not a superuser",
	"cpu_busy_is":  "the share of the machine's CPU time that was not idle; from 0.9, the CPU counts as the limit",
	"read_rate_is": "the median rate at which two consumers read and verify the retained records from the page cache",
	"of_quota_is":  "the greedy user's payload bytes/s divided by its quota; the quota also counts protocol overhead",
	"of_alone_is":  "the second user's median figure beside the greedy user, divided by the median figure without it",
	"limits": "each configuration runs once, with 40 s of steady state and a reduced WAL budget; the clients share " +
		"the CPU with the brokers, so their encryption counts too; connections are long-lived, so logins do not count",
}

var securityOwn = []ownQuantity{
	{"read_rate", "MB/s", "higher", "read MB/s", 1, "%.0f"},
	{"read_cpu_busy", "share", "", "CPU busy reading", 1, "%.2f"},
	{"produce_of_quota", "x", "", "produce/quota", 1, "%.3f"},
	{"fetch_of_quota", "x", "", "fetch/quota", 1, "%.3f"},
	{"p99_alone", "ns", "lower", "p99 alone ms", 1e-6, "%.1f"},
	{"p99_beside", "ns", "lower", "p99 beside ms", 1e-6, "%.1f"},
	{"p99_of_alone", "x", "lower", "", 0, ""}, {"rate_of_alone", "x", "higher", "", 0, ""},
	{"rate_alone", "records/s", "higher", "", 0, ""}, {"rate_beside", "records/s", "higher", "", 0, ""},
}

func buildSecurity(cfg lab.ExperimentConfig) lab.Experiment {
	p := newSustainedPlan(cfg)
	columns := append(conclusion.ColumnsOf("throughput", "broker_cpu", "client_cpu", conclusion.ValueSteady, "errors"),
		conclusion.Column{Name: "cpu_busy", Label: "CPU busy", Scale: 1, Form: "%.2f"})
	p.E.Units, p.E.Columns = withOwn(p.E.Units, columns, securityOwn)
	maps.Copy(p.E.Config, securityMeans)
	for _, row := range []struct {
		name                    string
		size                    int
		budgetBytes, segmentMiB int64
		clients                 []scenario.Client
	}{
		// Of the client settings that sustained tries on three nodes, these two were the best for dyno and for Kafka.
		{"three-nodes", conclusion.Kib, gib / 2, 128, clients[1:3]},
		{"small-records", 100, gib / 4, 32, clients[:1]},
		{"large-records", 64 * conclusion.Kib, gib / 2, 64, []scenario.Client{{Producers: 2, Buffered: 256}}},
	} {
		setup := eightPartitions(3)
		setup.RecordBytes, setup.BudgetBytes = row.size, row.budgetBytes
		setup.SegmentBytes = row.segmentMiB * conclusion.Mib
		s := p.shortLoad(setup, row.clients...)
		title := fmt.Sprintf("3 nodes, records of %d bytes", row.size)
		p.E.Config["title_"+row.name] = title
		plain := p.add(row.name, "plaintext", s, 0, s.Saturate).Arm
		s.Secure = true
		secure := p.add(row.name, "secure", s, 0, s.Saturate).Arm
		p.AtLeast(title+", secure vs. plaintext, producing", "throughput", secure, plain, 0.65)
		p.AtLeast(title+", secure vs. plaintext, reading", "read_rate", secure, plain, 0.65)
		switch row.name {
		case "three-nodes":
			s.Kafka = true
			kafka := p.add(row.name, "kafka-secure", s, 0, s.Saturate).Arm
			p.AtLeast(title+", secure dyno vs. secure Kafka without fsync", "throughput", secure, kafka, 2)
		case "small-records":
			p.atLeast(title+", the CPU limits plaintext", "cpu_busy", plain, 0.9)
		}
	}
	p.quota()
	return p.E
}

// shortLoad returns a workload that is short enough for all scenarios of the security experiment to fit into 18
// minutes.
func (p *sustainedPlan) shortLoad(setup scenario.Setup, list ...scenario.Client) scenario.Sustained {
	s := p.load(setup, time.Minute, list...)
	s.Reread = 100 * time.Millisecond
	if !p.Cfg.Quick {
		s.SteadyMin = 40 * time.Second
		s.Last = 10 * time.Second
		s.RawBytes = gib / 4
		s.Reread, s.FixedRate = 8*time.Second, 12*time.Second
	}
	return s
}

// quota adds the scenario for quotas. The scenario uses one node, because a quota applies to each node separately.
func (p *sustainedPlan) quota() {
	const limit, rate = 10e6, 10_000 // the quota in bytes/s, and the second user's records/s
	setup := eightPartitions(1)
	setup.Secure = true
	setup.BudgetBytes = gib / 4
	setup.SegmentBytes = 32 * conclusion.Mib
	s := p.shortLoad(setup, usualClient)
	s.Duration = 0
	c := p.add("quota", "secure", s, 2*gib, func(ctx context.Context, b *lab.CellEnv) error {
		return s.Quota(ctx, b, limit, rate)
	})
	p.E.Config["title_quota"] = "1 node, a greedy user with quotas of 10 MB/s, a second user at 10,000 records/s"
	for _, kind := range []string{"produce", "fetch"} {
		p.atLeast(kind+" rate vs. the quota, lower bound", kind+"_of_quota", c.Arm, 0.95)
		p.Usually(kind+" rate vs. the quota, upper bound", kind+"_of_quota", c.Arm, 1.05)
	}
	p.atLeast("second user's throughput beside the greedy user vs. alone", "rate_of_alone", c.Arm, 0.95)
	p.Usually("second user's p99 beside the greedy user vs. alone", "p99_of_alone", c.Arm, 1.2)
}
