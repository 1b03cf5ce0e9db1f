package experiments

import (
	"fmt"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var replication = definition{
	purpose: "three brokers with fsync: dyno vs. NATS JetStream, and 8 vs. 1,000 partitions",
	question: "What does it cost to store a record on three brokers and sync it on a majority? How does dyno " +
		"compare with NATS JetStream at the same durability, and how does the cost change from 8 to 1,000 partitions?",
	expectation: "With 1 KiB records, dyno reaches 3x the throughput of NATS with sync=always. In dyno, a batch is " +
		"one Raft entry and all partitions of a broker share a sync, whereas each NATS stream syncs separately. " +
		"With 64 clients that each send one record at a time, only the syncs matter: dyno reaches 3x the throughput " +
		"and half the p99 with eight partitions or streams, and 2x the throughput with one. By default, NATS syncs " +
		"every two minutes, so a power cut of all servers loses acknowledged records; that configuration is " +
		"included for context only. Because all partitions share one log, 1,000 partitions reach at least 0.8x the " +
		"throughput of 8, both at a fixed rate and at saturation. At the fixed rate they sync at most 1.2x as often.",
	build: buildReplication,
}

// fixedRate is the produce rate, in records/s of 1 KiB, at which topics with 8 and with 1,000 partitions are compared.
// At saturation, two cores reached 150,000 records/s with 8 partitions and 60,000 records/s with 1,000 partitions.
const fixedRate = 40_000

func buildReplication(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Config["closed_loop_clients"], p.E.Config["fixed_rate"] = process.DefaultClients, fixedRate
	addPipelined(p)
	addClosedLoop(p)
	addPartitionCounts(p)
	return p.E
}

// addPipelined adds the configurations that saturate dyno and NATS with pipelined producers.
func addPipelined(p *scenario.Plan) {
	for _, size := range []int{conclusion.Kib, 256} {
		reps := p.Cfg.Plain()
		if size == conclusion.Kib {
			reps = p.Headline()
		}
		name := conclusion.SizeName(size)
		block := "pipelined-" + name
		s := scenario.Shape{SizeBytes: size, Partitions: process.DefaultPartitions}
		dyno, always := "pipelined/dyno-"+name, "pipelined/nats-always-"+name
		p.Dyno(dyno, block, s, reps, nil)
		p.Nats(always, block, scenario.NatsAlways, s, reps)
		if size == conclusion.Kib {
			p.Nats("pipelined/nats-default-"+name, block, scenario.NatsDefault, s, p.Cfg.Plain())
			p.AtLeast("throughput, pipelined 1 KiB, dyno vs. NATS with sync=always", "throughput", dyno, always, 3)
		}
	}
}

// addClosedLoop adds the configurations in which each client waits for an acknowledgement before it sends the next
// record.
func addClosedLoop(p *scenario.Plan) {
	const block = "closed"
	s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions,
		Clients: process.DefaultClients}
	dyno, always := "closed/dyno", "closed/nats-always"
	p.Dyno(dyno, block, s, p.Headline(), nil)
	p.Nats(always, block, scenario.NatsAlways, s, p.Headline())
	p.Nats("closed/nats-default", block, scenario.NatsDefault, s, p.Cfg.Plain())
	clients := fmt.Sprintf("%d clients with one record each", process.DefaultClients)
	p.AtLeast("throughput, "+clients+", 8 partitions vs. 8 NATS streams that sync", "throughput", dyno, always, 3)
	p.AtMost("p99, "+clients+", dyno vs. NATS with sync=always", "response_p99", dyno, always, 0.5)
	if !p.Cfg.Quick { // In one NATS stream all clients share syncs, as they do in dyno's WAL.
		one := s
		one.Partitions = 1
		dyno, always = "closed/dyno-1-partition", "closed/nats-always-1-stream"
		p.Dyno(dyno, block, one, p.Headline(), nil)
		p.Nats(always, block, scenario.NatsAlways, one, p.Headline())
		p.AtLeast("throughput, "+clients+", 1 partition vs. 1 NATS stream that syncs",
			"throughput", dyno, always, 2)
	}
}

// addPartitionCounts adds the configurations that run the same load on 8 and on 1,000 partitions.
func addPartitionCounts(p *scenario.Plan) {
	for _, load := range []struct {
		name string
		rate float64
	}{{"rate", fixedRate}, {"saturate", 0}} {
		few := fmt.Sprintf("partitions/%s-%d", load.name, process.DefaultPartitions)
		many := fmt.Sprintf("partitions/%s-%d", load.name, scenario.ManyPartitions)
		s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Rate: load.rate}
		if load.rate > 0 {
			s.Spread = 1 // Otherwise only a few partitions would be active at a time.
		}
		p.Dyno(few, "partitions-"+load.name, s, p.Headline(), nil)
		s.Partitions = scenario.ManyPartitions
		p.Dyno(many, "partitions-"+load.name, s, p.Headline(), nil)
		what := "saturated"
		if load.rate > 0 {
			what = "at a fixed rate"
			p.AtMost("syncs/s at a fixed rate, 1,000 partitions vs. 8", "fsyncs", many, few, 1.2)
		}
		p.AtLeast("throughput "+what+", 1,000 partitions vs. 8", "throughput", many, few, 0.8)
	}
}
