package experiments

import (
	"context"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var groups = definition{
	purpose: "consumer groups: join time of 1,000 members, offset commit rate, and overhead for readers",
	question: "How long does it take until 1,000 members all have their assignment, with each group protocol? How " +
		"many offsets per second can three brokers commit, and with how many syncs? Do eight consumers in a group " +
		"read as fast as eight consumers with manually assigned partitions?",
	expectation: "The classic protocol needs one round of responses after all members have joined. It finishes " +
		"within 5 s, including 1 s of waiting for more members. With the consumer protocol, each member gets its " +
		"assignment through its own heartbeats, within two heartbeat intervals plus 2 s. Commits are small log " +
		"records that share syncs: 10,000 per second, with at most 1.5 syncs per node for 100 commits. A group " +
		"costs its readers only an occasional heartbeat, which is too little to measure.",
	build: buildGroups,
}

const (
	groupMembers   = 1000
	groupClassic   = 5 * time.Second
	groupConsumer  = 12 * time.Second // join time limit: two heartbeat intervals plus 2 s
	groupClients   = 256              // clients that commit offsets
	groupCommit    = 100 * time.Microsecond
	groupSyncs     = 1.5 // limit on the syncs per node for 100 offset commits
	groupRecords   = 3_000_000
	groupReads     = 5    // pairs of topic reads, one with a group and one without
	groupReadShare = 0.97 // minimum read speed of a group, relative to manual assignment
)

func buildGroups(cfg lab.ExperimentConfig) lab.Experiment {
	names := []string{"join", "commit", "commit_syncs", "commit_cpu", "throughput", "group_time"}
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{Units: conclusion.UnitsOf(names...),
		Columns: conclusion.ColumnsOf(names...), DiskNeed: 20 << 30}}
	members := groupMembers
	records := int64(groupRecords)
	reads := groupReads
	warmup := 5 * time.Second
	window := 10 * time.Second
	reps := cfg.Once(process.DefaultRepetitions)
	if cfg.Quick {
		members = 50
		records = 50_000
		reads = 1
		warmup = time.Second
		window = time.Second
	}
	p.E.Config = map[string]any{"nodes": process.DefaultNodes, "rf": process.DefaultNodes, "fsync": true,
		"members": members, "commit_clients": groupClients,
		"window_s": window.Seconds(), "records": records, "reads": reads, "repetitions_headline": reps,
		"repetitions": reps,
		"join_is":     "time from the first member's request until every member has its assignment",
		"commit_is": "the window divided by the number of commits; each commit has one offset and is acknowledged " +
			"after a majority has synced it",
		"commit_syncs_is": "syncs per node for 100 commits",
		"group_time_is": "a group's time to read the topic, divided by the time of manually assigned readers just " +
			"before or after; median over the reads"}
	add := func(block, how string, measure func(ctx context.Context, b *lab.CellEnv) error) {
		p.Add(lab.Cell{Arm: block + "/" + how, Block: block, Repetitions: reps, NeedsDyno: true,
			Params: map[string]string{"how": how}, Measure: measure})
	}
	for _, protocol := range []string{"classic", "consumer"} {
		add("join", protocol, func(ctx context.Context, b *lab.CellEnv) error {
			return scenario.Join(ctx, b, members, protocol == "consumer")
		})
	}
	add("commit", "offsets", func(ctx context.Context, b *lab.CellEnv) error {
		return scenario.Commit(ctx, b, groupClients, warmup, window)
	})
	add("read", "group", func(ctx context.Context, b *lab.CellEnv) error {
		return scenario.ReadShared(ctx, b, records, reads)
	})
	p.Always("all members have their assignment, classic protocol", "join", "join/classic", float64(groupClassic))
	p.Always("all members have their assignment, consumer protocol", "join", "join/consumer", float64(groupConsumer))
	p.Usually("time per commit", "commit", "commit/offsets", float64(groupCommit))
	p.Usually("syncs per node for 100 commits", "commit_syncs", "commit/offsets", groupSyncs)
	p.Usually("read time of a group vs. manually assigned readers", "group_time", "read/group", 1/groupReadShare)
	return p.E
}
