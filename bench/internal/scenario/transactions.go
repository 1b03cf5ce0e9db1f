package scenario

import (
	"context"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/stats"
	"dyno/loadgen"
)

// noteTransactions stores the figures of a transactional load. A transaction that was not committed counts as an error.
func noteTransactions(b *lab.CellEnv, res *lab.LoadResult) {
	n, v := res.Detail.Transactions, b.Rep.Values
	if n == nil {
		return
	}
	v["errors"] += float64(n.Aborted + n.Unknown)
	if n.Commit != nil {
		v["commits"] = float64(n.Committed) / res.Detail.Window.Seconds()
		v["commit_p50"], v["commit_p99"] = float64(n.Commit.P50), float64(n.Commit.P99)
	}
}

// compareIsolation reads the retained records with both isolation levels in turn, for about s.Reread with each level.
// The first pass fills the page cache and is not measured. The order of the levels alternates, so that drift affects
// both levels equally.
func (s Sustained) compareIsolation(ctx context.Context, t *testbed) error {
	spec := t.spec(process.LoadTopic, Client{}, 0)
	spec.Readers = readers
	levels := [2]string{loadgen.ReadCommitted, loadgen.ReadUncommitted}
	rates := map[string][]float64{}
	for pass, spent := 0, time.Duration(0); spent < 2*s.Reread || pass%2 == 0; pass++ {
		spec.Isolation = levels[pass/2%2]
		res, err := t.start(ctx, "read with "+spec.Isolation, spec).Wait()
		if err == nil {
			err = noteRead(t.env, res)
		}
		if err != nil {
			return err
		}
		if pass > 0 {
			rates[spec.Isolation] = append(rates[spec.Isolation], res.Report.BytesPerS/1e6)
			spent += res.Detail.Window
		}
	}
	v := t.env.Rep.Values
	v["committed_rate"], v["uncommitted_rate"] = stats.Median(rates[levels[0]]), stats.Median(rates[levels[1]])
	v["committed_of_uncommitted"] = v["committed_rate"] / v["uncommitted_rate"]
	return nil
}
