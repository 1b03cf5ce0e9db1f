package benchmark

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/paired"
	"dyno/bench/record"
)

// readTurns is how many times each run's topic is read and timed. The two compared commits take turns reading. A
// disturbance of the machine lasts longer than one read, so it affects both commits.
const readTurns = 12

// underTest holds the cluster of one run and its measurements.
type underTest struct {
	cluster *process.Cluster
	alive   context.Context // cancelled if the brokers exit
	trial   *lab.Trial      // puts load on the cluster
	rep     *record.Repetition
	out     *paired.Outcome // receives the response times of the fixed-rate phase
	stored  int64           // number of records in the topic
	err     error           // error from producing or from reading the brokers' CPU time

	before []float64 // CPU seconds of each broker before the current read of the topic
	used   []float64 // CPU seconds of each broker, summed over all timed reads

	records       int64   // number of records for the saturated phase
	written, took float64 // records written in the saturated phase so far, and the seconds that they took
}

// read consumes the topic of each cluster repeatedly and records the brokers' CPU time. Each reader makes one untimed
// pass, and then the number of timed passes given by turns. The readers alternate. The begun callback, if set, runs at
// the start of the first timed pass. If a cluster loses a node, read retries with the remaining clusters, and the run
// of the failed cluster reports the failure.
func (m *Macro) read(ctx context.Context, all []*underTest, turns int, begun func()) error {
	jobs := make([]process.Job, len(all))
	for i, u := range all {
		m.lab.Progress.Say(u.trial.Name, "consume", "")
		u.used = nil
		spec := lab.ReadSpec{Load: u.trial.Spec, Turns: turns}
		spec.Load.Brokers = strings.Split(u.cluster.Bootstrap, ",")
		turn := 0
		jobs[i] = process.Job{Name: "the reader", Argv: m.lab.Child, Work: lab.WorkRead, Spec: spec,
			Turn: func() {
				turn++
				if turn == 2 {
					u.used = make([]float64, len(u.cluster.Nodes))
					if i == 0 && begun != nil {
						begun()
					}
				}
				u.before, u.err = u.cluster.Cpu()
			},
			Ready: func(int) { u.addTurnCPU() },
		}
	}
	results, err := process.RunInterleaved[lab.ReadResult](ctx, jobs)
	for _, u := range all {
		err = errors.Join(err, u.err)
	}
	if err != nil {
		whole := slices.DeleteFunc(slices.Clone(all), func(u *underTest) bool { return u.cluster.Lost() != "" })
		if len(whole) == 0 || len(whole) == len(all) || ctx.Err() != nil {
			return err
		}
		return m.read(ctx, whole, turns, begun)
	}
	for i, u := range all {
		u.recordCPU(results[i].Records, turns)
	}
	return nil
}

// addTurnCPU adds the CPU time that the brokers have used since the start of the current read of the topic.
func (u *underTest) addTurnCPU() {
	if u.used == nil || u.err != nil {
		return
	}
	now, err := u.cluster.Cpu()
	u.err = err
	for i := range now {
		u.used[i] += now[i] - u.before[i]
	}
}

// recordCPU checks the number of records read and stores the CPU time per record in the run's values.
func (u *underTest) recordCPU(records int64, turns int) {
	if want := u.stored * int64(turns); records != want || want == 0 {
		u.rep.Status, u.rep.Problem = record.Failed,
			fmt.Sprintf("%d records were read in %d passes, but the topic holds %d", records, turns, u.stored)
		return
	}
	all := 0.0
	for i, used := range u.used {
		u.rep.Values[fmt.Sprintf("consume_cpu_%d", i+1)] = 1e6 * used / float64(records)
		all += used
	}
	u.rep.Values[ValueConsumeCPU] = 1e6 * all / float64(records)
}
