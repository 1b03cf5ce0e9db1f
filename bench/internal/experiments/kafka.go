package experiments

import (
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var kafka = known{
	purpose: "three brokers, synced, against Apache Kafka that syncs nothing, and one that does",
	question: "Three brokers, every record on all of them: what does dyno take, which syncs a majority before it answers, beside Apache Kafka, which answers out of memory " +
		"as it is shipped? And beside one that syncs, too?",
	expectation: "dyno takes 1.5x the records of Kafka as shipped, though it waits for disks and Kafka for none: its brokers spend less CPU on a record, and two cores are what " +
		"is short. With 64 clients of one record each the syncs are not hidden by what is sent meanwhile; 1.5x there, too, because Kafka's followers ask for each batch. " +
		"A Kafka that syncs each batch does so for each partition by itself, and takes a third of dyno's at most.",
	build: buildKafka,
}

// kafkaWarmup is for the JVM, which compiles what it runs often: seen over 40 s, the rate
// doubled within the first ten and hardly moved after twenty.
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
		dyno, shipped, always := load.name+"/dyno", load.name+"/kafka-default", load.name+"/kafka-always"
		p.Dyno(dyno, load.name, s, p.Headline(), nil)
		s.Warmup = warmup
		p.Peer("kafka", shipped, load.name, "flush", "default", s, p.Headline())
		p.Peer("kafka", always, load.name, "flush", "always", s, cfg.Plain())
		p.AtLeast("throughput, "+load.text+", dyno against Kafka that syncs nothing", "throughput", dyno, shipped, 1.5)
	}
	return p.E
}
