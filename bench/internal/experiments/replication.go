package experiments

import (
	"fmt"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var replication = known{
	purpose: "three brokers, synced: against NATS JetStream, and from 8 to 1,000 partitions",
	question: "What does a record cost that three brokers keep and a majority has synced: against NATS JetStream with the same promise, and " +
		"from 8 to 1,000 partitions?",
	expectation: "dyno takes 3x the records of 1 KiB of NATS that syncs always: a batch is one Raft entry and all partitions of a broker share a sync, " +
		"where each stream of NATS syncs by itself. With 64 clients of one record each the syncs decide alone: " +
		"3x and half the p99 with eight partitions and streams, 2x with one of each. " +
		"NATS as shipped syncs every two minutes, so a power cut of all servers loses what it acknowledged; it is there for context. " +
		"1,000 partitions take at least 0.8x of what 8 take, at one rate and saturated, and at one rate sync at most 1.2x as often: the log is one.",
	build: buildReplication,
}

// fixedRate is offered to 8 and to 1,000 partitions, records/s of 1 KiB. Two
// busy cores were seen to carry 150,000 in 8 and 60,000 in 1,000.
const fixedRate = 40_000

func buildReplication(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	p.E.Config["closed_loop_clients"], p.E.Config["fixed_rate"] = process.DefaultClients, fixedRate
	pipelined(p)
	closed(p)
	fewAndMany(p)
	return p.E
}

// pipelined: as fast as it goes, against the peer.
func pipelined(p *scenario.Plan) {
	for _, size := range []int{conclusion.Kib, 256} {
		reps := p.Cfg.Plain()
		if size == conclusion.Kib {
			reps = p.Headline()
		}
		name := conclusion.SizeName(size)
		block, s := "pipelined-"+name, scenario.Shape{SizeBytes: size, Partitions: process.DefaultPartitions}
		dyno, always := "pipelined/dyno-"+name, "pipelined/nats-always-"+name
		p.Dyno(dyno, block, s, reps, nil)
		p.Nats(always, block, scenario.NatsAlways, s, reps)
		if size == conclusion.Kib {
			p.Nats("pipelined/nats-default-"+name, block, scenario.NatsDefault, s, p.Cfg.Plain())
			p.AtLeast("throughput, pipelined 1 KiB, dyno against NATS that syncs always", "throughput", dyno, always, 3)
		}
	}
}

// closed: clients that wait for each answer.
func closed(p *scenario.Plan) {
	const block = "closed"
	s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Clients: process.DefaultClients}
	dyno, always := "closed/dyno", "closed/nats-always"
	p.Dyno(dyno, block, s, p.Headline(), nil)
	p.Nats(always, block, scenario.NatsAlways, s, p.Headline())
	p.Nats("closed/nats-default", block, scenario.NatsDefault, s, p.Cfg.Plain())
	clients := fmt.Sprintf("%d clients with one record each", process.DefaultClients)
	p.AtLeast("throughput, "+clients+", 8 partitions against 8 NATS streams that sync", "throughput", dyno, always, 3)
	p.AtMost("p99, "+clients+", NATS that syncs always against dyno", "response_p99", dyno, always, 0.5)
	if !p.Cfg.Quick { // one stream shares its syncs among all clients, as dyno's log does for all partitions
		one := s
		one.Partitions = 1
		dyno, always = "closed/dyno-1-partition", "closed/nats-always-1-stream"
		p.Dyno(dyno, block, one, p.Headline(), nil)
		p.Nats(always, block, scenario.NatsAlways, one, p.Headline())
		p.AtLeast("throughput, "+clients+", 1 partition against 1 NATS stream that syncs",
			"throughput", dyno, always, 2)
	}
}

// fewAndMany: the same bytes over more partitions.
func fewAndMany(p *scenario.Plan) {
	for _, load := range []struct {
		name string
		rate float64
	}{{"rate", fixedRate}, {"saturate", 0}} {
		few, many := fmt.Sprintf("partitions/%s-%d", load.name, process.DefaultPartitions), fmt.Sprintf("partitions/%s-%d", load.name, scenario.ManyPartitions)
		s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Rate: load.rate}
		if load.rate > 0 {
			s.Spread = 1 // else few partitions have records at a time, however many there are
		}
		p.Dyno(few, "partitions-"+load.name, s, p.Headline(), nil)
		s.Partitions = scenario.ManyPartitions
		p.Dyno(many, "partitions-"+load.name, s, p.Headline(), nil)
		what := "saturated"
		if load.rate > 0 {
			what = "at one rate"
			p.AtMost("syncs/s at one rate, 8 partitions against 1,000", "fsyncs", many, few, 1.2)
		}
		p.AtLeast("throughput "+what+", 1,000 partitions against 8", "throughput", many, few, 0.8)
	}
}
