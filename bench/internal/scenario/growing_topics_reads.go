package scenario

import (
	"context"
	"slices"
	"time"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/stats"
)

// ColdBacklog repeatedly reads the backlog from the disk while a producer writes at e.Rate. It stores the medians of
// the passes. Each pass has its own producer, so that the p99 covers only the time in which the backlog is read.
func (e Everyday) ColdBacklog(ctx context.Context, c *SharedCluster) error {
	if err := c.fillBacklog(ctx); err != nil {
		return err
	}
	v, passes := c.env.Rep.Values, map[string][]float64{}
	v["offered"] = e.Rate
	drain := func() error { return e.drain(ctx, c.testbed, backlogTopic, e.BacklogBytes) }
	for begun := time.Now(); time.Since(begun) < e.Duration; {
		if err := evictFromPageCache(c.trial.Dir); err != nil {
			return err
		}
		// The warm-up is a tenth of the length, so it ends just before the progress report that starts the readers.
		p99, err := e.p99(ctx, c.testbed, "", 9*time.Second, drain)
		if err != nil {
			return err
		}
		v["response_p99"] = p99
		for _, name := range []string{"response_p99", "drain_rate", "drain_reads"} {
			if value, ok := v[name]; ok {
				passes[name] = append(passes[name], value)
			}
		}
	}
	for name, values := range passes {
		v[name] = stats.Median(values)
	}
	return nil
}

// FanOut lets each of e.Consumers consumers read the whole backlog repeatedly. The first pass starts with a cold page
// cache, and the throughput is the median of the later passes. Disk reads are counted for two passes only, so that they
// depend neither on the duration nor much on dyno's scrub.
func (e Everyday) FanOut(ctx context.Context, c *SharedCluster) error {
	if err := c.fillBacklog(ctx); err != nil {
		return err
	}
	if err := evictFromPageCache(c.trial.Dir); err != nil {
		return err
	}
	before, _ := machine.DiskRead(c.trial.Dir)
	var rates []float64
	for begun := time.Now(); len(rates) < 2 || time.Since(begun) < e.Duration; {
		rate, err := e.readTogether(ctx, c)
		if err != nil {
			return err
		}
		rates = append(rates, rate)
		if after, ok := machine.DiskRead(c.trial.Dir); ok && len(rates) == 2 {
			c.env.Rep.Values["backlog_reads"] = float64(after-before) / float64(e.BacklogBytes)
		}
	}
	c.env.Rep.Values["first_rate"], c.env.Rep.Values["throughput"] = rates[0], stats.Median(rates[1:])
	return nil
}

// readTogether runs one pass of FanOut, and returns the records/s of all consumers together. Error: ErrViolation.
func (e Everyday) readTogether(ctx context.Context, c *SharedCluster) (float64, error) {
	c.say("read the backlog", "")
	spec := c.spec(backlogTopic, Client{}, 0)
	spec.Readers = 1
	consumers := make([]*lab.Generator, e.Consumers)
	for i := range consumers {
		consumers[i] = c.start(ctx, "", spec)
		defer consumers[i].Close()
	}
	var times []time.Time // when each consumer began and finished reading
	records := int64(0)
	for _, g := range consumers {
		res, err := g.Wait()
		if err == nil {
			err = e.checkBacklog(c.env, res, e.BacklogBytes)
		}
		if err != nil {
			return 0, err
		}
		records += res.Detail.Verification.Read
		times = append(times, res.Detail.Begun, res.Detail.Begun.Add(res.Detail.Window))
	}
	slices.SortFunc(times, time.Time.Compare)
	return float64(records) / times[len(times)-1].Sub(times[0]).Seconds(), nil
}
