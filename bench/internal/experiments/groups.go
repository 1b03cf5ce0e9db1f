package experiments

import (
	"context"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
)

var groups = known{
	purpose: "consumer groups: 1,000 members that join, offsets committed a second, and what a group costs readers",
	question: "How long do 1,000 members need until each has its part, by either protocol; how many offsets do three brokers commit, and for how many syncs; " +
		"and do eight consumers of a group read as fast as eight that were told what to read?",
	expectation: "The classic protocol is one round of answers once everybody has come: within 5 s, one of which is waited for more members. By the consumer protocol each member " +
		"comes to its part with its own heartbeats: two intervals and 2 s. Commits are small records of the log, which share their syncs: 10,000 a second, with at most " +
		"1.5 syncs of a node for 100. A group costs its readers a heartbeat now and then: nothing that can be measured.",
	build: buildGroups,
}

const (
	groupMembers   = 1000
	groupClassic   = 5 * time.Second
	groupConsumer  = 12 * time.Second // two heartbeat intervals and 2 s
	groupClients   = 256              // that commit
	groupCommit    = 100 * time.Microsecond
	groupSyncs     = 1.5 // of a node, for 100 commits
	groupRecords   = 3_000_000
	groupReads     = 5    // pairs of a repetition
	groupReadShare = 0.97 // of the speed of assigned readers
)

func buildGroups(cfg lab.ExperimentConfig) lab.Experiment {
	names := []string{"join", "commit", "commit_syncs", "commit_cpu", "throughput", "group_time"}
	p := &scenario.Plan{Cfg: cfg, E: lab.Experiment{Units: conclusion.UnitsOf(names...), Columns: conclusion.ColumnsOf(names...), DiskNeed: 20 << 30}}
	members, records, reads, warmup, window := groupMembers, int64(groupRecords), groupReads, 5*time.Second, 10*time.Second
	reps := cfg.Once(process.DefaultRepetitions)
	if cfg.Quick {
		members, records, reads, warmup, window = 50, 50_000, 1, time.Second, time.Second
	}
	p.E.Config = map[string]any{"nodes": process.DefaultNodes, "rf": process.DefaultNodes, "fsync": true, "members": members, "commit_clients": groupClients,
		"window_s": window.Seconds(), "records": records, "reads": reads, "repetitions_headline": reps, "repetitions": reps,
		"join_is":         "from the first request of a member until the last one has its part",
		"commit_is":       "the time of the window for each commit, each of one offset and answered when a majority has synced it",
		"commit_syncs_is": "syncs of a node for 100 commits",
		"group_time_is":   "the time in which members of a group read the topic, by that of readers with assigned partitions right before or after: median of the reads"}
	add := func(block, how string, measure func(ctx context.Context, b *lab.CellEnv) error) {
		p.Add(lab.Cell{Arm: block + "/" + how, Block: block, Repetitions: reps, NeedsDyno: true, Params: map[string]string{"how": how}, Measure: measure})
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
	p.Always("all members have their part, classic protocol", "join", "join/classic", float64(groupClassic))
	p.Always("all members have their part, consumer protocol", "join", "join/consumer", float64(groupConsumer))
	p.Usually("time for each commit", "commit", "commit/offsets", float64(groupCommit))
	p.Usually("syncs of a node for 100 commits", "commit_syncs", "commit/offsets", groupSyncs)
	p.Usually("time in which a group reads, against readers with assigned partitions", "group_time", "read/group", 1/groupReadShare)
	return p.E
}
