package experiments

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/raftcell"
	"dyno/bench/record"
)

var raftVersion = definition{
	purpose: "go.etcd.io/raft v3.6.0 vs. v3.7.0: leader and follower cost for entries of 256 B to 1 MiB",
	question: "In go.etcd.io/raft v3.6.0 and v3.7.0, what does it cost a leader to propose, and a follower to " +
		"append, an entry of 256 B, 4 KiB, 64 KiB and 1 MiB?",
	expectation: "v3.7.0 uses the standard protobuf types and copies every proposed entry, so a proposal costs as " +
		"much as a copy: 10 us at 64 KiB and 100 us at 1 MiB. v3.6.0 keeps the caller's slice and takes half a " +
		"microsecond at any size. So from 64 KiB, v3.6.0 proposes at least five times as fast. At 256 B the " +
		"versions differ by less than half. A follower does not copy entries in either version.",
	build: buildRaftVersion,
}

var raftSizes = []int{256, 4 * conclusion.Kib, 64 * conclusion.Kib, conclusion.Mib}

func buildRaftVersion(cfg lab.ExperimentConfig) lab.Experiment {
	run, reps := time.Second, cfg.Headline(scenario.SlowReps)
	if cfg.Quick {
		run = 200 * time.Millisecond
	}
	p := &scenario.Plan{E: lab.Experiment{Units: conclusion.UnitsOf("propose", "proposals", "follow", "follows",
		"alloc", "entries"),
		Columns: conclusion.ColumnsOf("propose", "follow", "alloc", "entries")}}
	p.E.Config = map[string]any{"members": 3, "disk": "none", "network": "none", "run_s": run.Seconds(),
		"repetitions_headline": reps, "repetitions": reps,
		"propose_is": "one call of RawNode.Propose on the leader; all three members run in one goroutine",
		"follow_is":  "one follower's time per entry: Step, Ready, append to its log in memory, Advance"}
	for _, size := range raftSizes {
		name := conclusion.SizeName(size)
		for _, v := range []struct {
			version string
			peers   bool
		}{{"v3.6", false}, {"v3.7", true}} { // dyno links v3.6, and dyno-peers links v3.7.
			p.Add(lab.Cell{Arm: name + "/" + v.version, Block: name, Repetitions: reps, NeedsPeers: v.peers,
				Params: map[string]string{"size": strconv.Itoa(size), "version": v.version},
				Measure: func(ctx context.Context, b *lab.CellEnv) error {
					return measureRaft(ctx, b, v.version+".", v.peers, raftcell.Spec{SizeBytes: size, Run: run})
				}})
		}
	}
	for _, name := range []string{"64KiB", "1MiB"} {
		p.AtLeast("proposals/s of "+name+", v3.6 vs. v3.7", "proposals", name+"/v3.6", name+"/v3.7", 5)
	}
	p.AtLeast("entries/s of a follower at 64KiB, v3.7 vs. v3.6", "follows", "64KiB/v3.7", "64KiB/v3.6", 0.5)
	p.E.Answer = raftAnswer
	return p.E
}

// measureRaft measures one Raft version in a fresh process, which runs dyno-peers if the peers argument is true and
// dyno otherwise. The measurement is invalid if the binary was built with a different Raft version.
func measureRaft(ctx context.Context, b *lab.CellEnv, version string, peers bool, spec raftcell.Spec) error {
	b.Lab.Progress.Say(b.Name, "measure", "")
	j := process.Job{Name: "the measuring process", Argv: b.Lab.Child, Work: raftcell.Work, Spec: spec}
	if peers {
		j.Name, j.Argv = "dyno-peers", []string{b.Peers, "child"}
	}
	res, err := process.RunJob[raftcell.Result](ctx, j)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(res.Version, version) {
		b.Rep.Status = record.Invalid
		b.Rep.Problem = fmt.Sprintf("%s was built with raft %s, want %s0", j.Name, res.Version, version)
	}
	b.Rep.Values = map[string]float64{"propose": res.ProposeNs, "proposals": 1e9 / res.ProposeNs,
		"follow": res.FollowNs, "follows": 1e9 / res.FollowNs,
		"alloc": res.AllocBytes, "entries": float64(res.Entries)}
	return nil
}

// raftAnswer returns the ratio of v3.7's time to v3.6's time for each entry size.
func raftAnswer(run *record.Run) (string, []record.Factor) {
	var factors []record.Factor
	var words []string
	for _, size := range raftSizes {
		name := conclusion.SizeName(size)
		for _, m := range []struct{ measure, word string }{{"propose", "proposal"}, {"follow", "follower append"}} {
			f, ok := conclusion.Factor(run, fmt.Sprintf("time per %s of %s, v3.7 vs. v3.6", m.word, name), m.measure,
				name+"/v3.7", name+"/v3.6", 0)
			if !ok {
				continue
			}
			factors = append(factors, f)
			words = append(words, fmt.Sprintf("%s of %s %s", m.word, name, conclusion.Times(f.Ratio)))
		}
	}
	if len(words) == 0 {
		return "", nil
	}
	return "time of v3.7 relative to v3.6: " + strings.Join(words, ", "), factors
}
