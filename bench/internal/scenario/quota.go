package scenario

import (
	"context"
	"errors"
	"fmt"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/stats"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
)

// quotaTurns is the number of fixed-rate loads that Quota measures beside the greedy user. Half as many loads run
// before the greedy user starts, and again after it has stopped, so that drift affects both sides equally.
const quotaTurns = 4

// Quota gives one user a produce quota and a fetch quota of the given bytes/s, which a producer and a consumer try to
// exceed at the same time. It measures their rates, and their effect on a second user who produces the given records/s.
func (s Sustained) Quota(ctx context.Context, b *lab.CellEnv, limit, rate float64) error {
	const backlog = greedyUser + "-backlog"
	v, found := b.Rep.Values, map[string][]float64{}
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) error {
		other := func(when string, turns int) error {
			spec := t.spec(process.LoadTopic, Client{Producers: 1}, s.FixedRate)
			spec.Rate, spec.Warmup = rate, s.FixedRate/10
			for range turns {
				res, err := t.start(ctx, "second user, "+when, spec).Wait()
				if err != nil {
					return err
				}
				if res.Report.Response == nil {
					return fmt.Errorf("%w: second user, %s: no response was measured", process.ErrInvalid, when)
				}
				noteErrors(b, res)
				found["p99_"+when] = append(found["p99_"+when], float64(res.Report.Response.P99))
				found["rate_"+when] = append(found["rate_"+when], res.Report.MsgsPerS)
			}
			return nil
		}
		// The backlog outlasts the greedy consumer, and takes the WAL past its budget.
		backlogBytes := max(3*s.BudgetBytes, int64(2*limit*(quotaTurns*s.FixedRate+s.Settle).Seconds()))
		if err := errors.Join(s.fill(ctx, t, backlog, backlogBytes), t.createTopic(ctx, greedyUser, s.RetentionBytes()),
			t.setQuota(ctx, limit), other("alone", quotaTurns/2)); err != nil {
			return err
		}
		read := t.spec(backlog, Client{}, 0)
		read.Readers = 1
		greedy := map[string]*lab.Generator{"fetch": t.start(ctx, "", read),
			"produce": t.start(ctx, "", t.spec(greedyUser, s.Clients[0], overtime))}
		defer greedy["fetch"].Close()
		defer greedy["produce"].Close()
		if err := errors.Join(proc.Sleep(ctx, s.Settle), other("beside", quotaTurns)); err != nil {
			return err
		}
		for name, g := range greedy {
			all, err := g.After(0)
			if err != nil {
				return err
			}
			g.Close()
			v[name+"_of_quota"] = all.Since(s.Settle).Rate() * float64(s.RecordBytes) / limit
		}
		if err := other("alone", quotaTurns/2); err != nil {
			return err
		}
		for name, values := range found {
			v[name] = stats.Median(values)
		}
		v["p99_of_alone"], v["rate_of_alone"] = v["p99_beside"]/v["p99_alone"], v["rate_beside"]/v["rate_alone"]
		return nil
	})
}

// setQuota limits the bytes/s that greedyUser may produce, and the bytes/s that it may fetch.
func (t *testbed) setQuota(ctx context.Context, limit float64) error {
	done, err := t.admin.AlterClientQuotas(ctx, []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "user", Name: new(greedyUser)}},
		Ops: []kadm.AlterClientQuotaOp{
			{Key: "producer_byte_rate", Value: limit}, {Key: "consumer_byte_rate", Value: limit}},
	}})
	for _, entry := range done {
		err = errors.Join(err, entry.Err)
	}
	if err != nil {
		return fmt.Errorf("set a quota of %.0f bytes/s: %w", limit, err)
	}
	return nil
}
