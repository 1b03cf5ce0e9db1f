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

var raftVersion = known{
	purpose:  "go.etcd.io/raft v3.6.0 or v3.7.0: propose and follow with entries of 256 B to 1 MiB",
	question: "go.etcd.io/raft v3.6.0 or v3.7.0: what does it cost a leader to propose and a follower to take an entry of 256 B, 4 KiB, 64 KiB and 1 MiB?",
	expectation: "v3.7.0 copies every proposed entry and its types are protobuf's own: a proposal costs as much as a copy, 10 us at 64 KiB and 100 us at 1 MiB, where v3.6.0 " +
		"takes the slice it is given, half a microsecond whatever the size. So from 64 KiB on v3.6.0 proposes at least five times as fast. At 256 B the two differ by less than half. " +
		"A follower takes what it is given in either version.",
	build: buildRaftVersion,
}

var raftSizes = []int{256, 4 * conclusion.Kib, 64 * conclusion.Kib, conclusion.Mib}

func buildRaftVersion(cfg lab.ExperimentConfig) lab.Experiment {
	run, reps := time.Second, cfg.Headline(scenario.SlowReps)
	if cfg.Quick {
		run = 200 * time.Millisecond
	}
	p := &scenario.Plan{E: lab.Experiment{Units: conclusion.UnitsOf("propose", "proposals", "follow", "follows", "alloc", "entries"),
		Columns: conclusion.ColumnsOf("propose", "follow", "alloc", "entries")}}
	p.E.Config = map[string]any{"members": 3, "disk": "none", "network": "none", "run_s": run.Seconds(), "repetitions_headline": reps, "repetitions": reps,
		"propose_is": "one call of RawNode.Propose, by the leader of three members in one goroutine",
		"follow_is":  "what one follower spends on an entry: Step, Ready, append to its log in memory, Advance"}
	for _, size := range raftSizes {
		name := conclusion.SizeName(size)
		for _, v := range []struct {
			version string
			peers   bool
		}{{"v3.6", false}, {"v3.7", true}} { // dyno's own, and the one of dyno-peers
			p.Add(lab.Cell{Arm: name + "/" + v.version, Block: name, Repetitions: reps, NeedsPeers: v.peers,
				Params: map[string]string{"size": strconv.Itoa(size), "version": v.version},
				Measure: func(ctx context.Context, b *lab.CellEnv) error {
					return raft(ctx, b, v.version+".", v.peers, raftcell.Spec{SizeBytes: size, Run: run})
				}})
		}
	}
	for _, name := range []string{"64KiB", "1MiB"} {
		p.AtLeast("proposals/s of "+name+", v3.6 against v3.7", "proposals", name+"/v3.6", name+"/v3.7", 5)
	}
	p.AtLeast("entries/s of a follower at 64KiB, v3.7 against v3.6", "follows", "64KiB/v3.7", "64KiB/v3.6", 0.5)
	p.E.Answer = raftAnswer
	return p.E
}

// raft measures one version in a fresh process: dyno's own in dyno, the other in
// dyno-peers. One that was built with another version says nothing.
func raft(ctx context.Context, b *lab.CellEnv, version string, peers bool, spec raftcell.Spec) error {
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
		b.Rep.Status, b.Rep.Problem = record.Invalid, fmt.Sprintf("%s was built with raft %s, want %s0", j.Name, res.Version, version)
	}
	b.Rep.Values = map[string]float64{"propose": res.ProposeNs, "proposals": 1e9 / res.ProposeNs, "follow": res.FollowNs, "follows": 1e9 / res.FollowNs,
		"alloc": res.AllocBytes, "entries": float64(res.Entries)}
	return nil
}

// raftAnswer is how many times as long the newer version takes, by size.
func raftAnswer(run *record.Run) (string, []record.Factor) {
	var factors []record.Factor
	var words []string
	for _, size := range raftSizes {
		name := conclusion.SizeName(size)
		for _, m := range []struct{ measure, word string }{{"propose", "proposal"}, {"follow", "entry of a follower"}} {
			f, ok := conclusion.Factor(run, fmt.Sprintf("ns of a %s of %s, v3.7 over v3.6", m.word, name), m.measure, name+"/v3.7", name+"/v3.6", 0)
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
	return "what v3.7 takes of what v3.6 takes: " + strings.Join(words, ", "), factors
}
