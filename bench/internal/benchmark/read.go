package benchmark

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
)

// readTurns is how often the topic of a run is read for its measure. What the machine
// does to a turn lasts longer than that: it does the same to the next one, which is of the
// other side.
const readTurns = 12

// underTest is the cluster of one run, what became of it, and what reading it costs.
type underTest struct {
	cluster *process.Cluster
	alive   context.Context // ends with its brokers
	trial   *lab.Trial      // that loads it
	rep     *record.Repetition
	holds   int64 // records
	err     error // of the load, or of asking the brokers for their CPU time

	before []float64 // CPU-s of each broker as the turn began
	used   []float64 // in all turns

	records       int64   // to saturate it with
	written, took float64 // of those so far, in how many seconds
}

// read has a reader for each of all read its topic, turns times, one reader at a time, and
// books what that costs its brokers. A first turn of each is not counted. begun, if set, is
// called as the first one that is begins. Of clusters of which one has lost a node, the
// others are read; why it did is its run's to say.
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
				if turn++; turn == 2 {
					u.used = make([]float64, len(u.cluster.Nodes))
					if i == 0 && begun != nil {
						begun()
					}
				}
				u.before, u.err = u.cluster.Cpu()
			},
			Ready: func(int) { u.book() },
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
		u.close(results[i].Records, turns)
	}
	return nil
}

// book adds what the brokers have used since the turn began.
func (u *underTest) book() {
	if u.used == nil || u.err != nil {
		return
	}
	now, err := u.cluster.Cpu()
	u.err = err
	for i := range now {
		u.used[i] += now[i] - u.before[i]
	}
}

// close puts the costs into the run's values.
func (u *underTest) close(records int64, turns int) {
	if want := u.holds * int64(turns); records != want || want == 0 {
		u.rep.Status, u.rep.Problem = record.Failed, fmt.Sprintf("%d records were read in %d turns, the topic holds %d", records, turns, u.holds)
		return
	}
	all := 0.0
	for i, used := range u.used {
		u.rep.Values[fmt.Sprintf("consume_cpu_%d", i+1)] = 1e6 * used / float64(records)
		all += used
	}
	u.rep.Values[ValueConsumeCPU] = 1e6 * all / float64(records)
}
