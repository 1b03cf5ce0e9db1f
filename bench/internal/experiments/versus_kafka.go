package experiments

import (
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var kafka = definition{
	purpose: "three dyno brokers with fsync vs. Apache Kafka with and without fsync",
	question: "With three brokers and replication factor 3, how does dyno's throughput compare with Apache Kafka's? " +
		"dyno acknowledges after a majority has synced, whereas Kafka by default acknowledges from memory. How does " +
		"dyno compare with a Kafka that also syncs?",
	expectation: "dyno reaches 1.5x the throughput of default Kafka, although only dyno waits for the disk. Its " +
		"brokers use less CPU per record, and the two cores are the bottleneck. With 64 clients that each send one " +
		"record at a time, pipelining cannot hide the syncs. dyno still reaches 1.5x, because Kafka's followers " +
		"must fetch each batch. If Kafka syncs every batch, it syncs each partition separately and reaches at most " +
		"a third of dyno's throughput.",
	build: buildKafka,
}

// kafkaWarmup gives the JVM time to compile its hot code. In a 40 s run, Kafka's rate doubled within the first 10 s and
// barely changed after 20 s.
const kafkaWarmup = 20 * time.Second

func buildKafka(cfg lab.ExperimentConfig) lab.Experiment {
	p := scenario.NewPlan(cfg)
	warmup := kafkaWarmup
	if cfg.Quick {
		warmup = p.Warmup
	}
	p.E.Config["closed_loop_clients"], p.E.Config["warmup_kafka_s"] = process.DefaultClients, warmup.Seconds()
	p.E.Peers = []string{"kafka"}
	for _, load := range []struct {
		name, text string
		clients    int
	}{{"pipelined", "pipelined", 0}, {"closed", "64 clients with one record each", process.DefaultClients}} {
		s := scenario.Shape{SizeBytes: conclusion.Kib, Partitions: process.DefaultPartitions, Clients: load.clients}
		dyno := load.name + "/dyno"
		shipped := load.name + "/kafka-default"
		always := load.name + "/kafka-always"
		p.Dyno(dyno, load.name, s, p.Headline(), nil)
		s.Warmup = warmup
		p.Peer("kafka", shipped, load.name, "flush", "default", s, p.Headline())
		p.Peer("kafka", always, load.name, "flush", "always", s, cfg.Plain())
		p.AtLeast("throughput, "+load.text+", dyno vs. Kafka without fsync", "throughput", dyno, shipped, 1.5)
	}
	return p.E
}
