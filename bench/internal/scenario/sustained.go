package scenario

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/bench/stats"
	"dyno/internal/proc"
)

// Sustained describes a workload for a cluster whose WAL has reached its size budget and whose retention is deleting
// records. Each of its methods takes one measurement.
type Sustained struct {
	Setup
	Timing
	// Clients lists the producer settings that Saturate tries in order to find the fastest. The other methods of
	// Sustained use the first entry.
	Clients []Client
}

// Timing holds the lengths of the phases of a Sustained load.
type Timing struct {
	Duration time.Duration // how long the cluster is saturated, counted from the first send
	// Settle is how long to wait after retention first deletes records before the cluster counts as steady.
	Settle time.Duration
	// SteadyMin is the minimum time for which the steady state is measured. If necessary, the load runs longer than
	// Duration.
	SteadyMin time.Duration
	// First and Last are the durations of the periods at the start and at the end of a saturating load. The throughputs
	// of the two periods are compared.
	First, Last time.Duration
	// WarmupDyno and WarmupKafka are the warm-up times before the client settings are tried. Trial is how long each
	// setting is tried.
	WarmupDyno, WarmupKafka, Trial time.Duration
	// KafkaRounds is the number of times that each client setting is tried on Kafka.
	KafkaRounds int
	// FixedRate is the duration of the fixed-rate load that is used to measure the p99 latency.
	FixedRate time.Duration
	// Reread, if set, is how long Saturate measures consumers that read the retained records after the load.
	Reread time.Duration
	// RawBytes is the size of the file that is used to measure the disk's raw rates.
	RawBytes int64
}

// These keys of record.Arm.Observed describe a Sustained load.
const (
	ObservedClient = "client"
	ObservedSteady = "steady-state"
)

const (
	// overtime is the maximum time by which a load is extended while it waits for retention or for a reader.
	overtime = 10 * time.Minute
	// trialBudgetMax is dyno's WAL budget while the client settings are tried. It is small, so that WAL reclaim is
	// active for every setting.
	trialBudgetMax = 256 << 20
	readers        = 2 // number of consumers that read a topic
)

// measure runs the work callback on a fresh cluster. If the load cannot be measured, only this measurement is marked
// invalid, and the experiment continues.
func (s Sustained) measure(ctx context.Context, b *lab.CellEnv, setup Setup,
	work func(context.Context, *testbed) error) error {
	return markInvalid(ctx, b, withTestbed(ctx, b, setup, work))
}

// markInvalid marks the repetition as invalid if err is ErrInvalid, and returns any other error.
func markInvalid(ctx context.Context, b *lab.CellEnv, err error) error {
	if errors.Is(err, process.ErrInvalid) && ctx.Err() == nil {
		b.Rep.Status, b.Rep.Problem = record.Invalid, err.Error()
		return nil
	}
	return err
}

// Saturate chooses the client settings that suit the system best, saturates an empty topic with them, and measures
// the steady state.
func (s Sustained) Saturate(ctx context.Context, b *lab.CellEnv) error {
	client := s.Clients[0]
	b.Observe(ObservedClient, client.String())
	if !s.Kafka && len(s.Clients) > 1 { // Try the settings on a separate cluster, to keep the measured WAL empty.
		trial := s.Setup
		trial.BudgetBytes = min(trial.BudgetBytes, trialBudgetMax)
		err := s.measure(ctx, b, trial, func(ctx context.Context, t *testbed) (err error) {
			client, err = s.chooseClient(ctx, t, s.WarmupDyno)
			return err
		})
		if err != nil || b.Rep.Status != record.OK {
			return err
		}
	}
	return s.measure(ctx, b, s.Setup, func(ctx context.Context, t *testbed) (err error) {
		if s.Kafka { // Try the client settings on the measured cluster, which also warms up the JVMs.
			if client, err = s.chooseClient(ctx, t, s.WarmupKafka); err != nil {
				return err
			}
			if err := t.truncate(ctx); err != nil && ctx.Err() == nil { // A failure does not invalidate the run.
				b.Lab.Caution(fmt.Sprintf("%s: the topic was not empty at the start: %v", b.Name, err))
			}
		}
		if err := s.measureDisk(ctx, t); err != nil {
			return err
		}
		if _, err := s.saturate(ctx, t, client, s.Duration, nil); err != nil {
			return err
		}
		if err := s.checkOldest(ctx, t); err != nil || s.Reread == 0 {
			return err
		}
		if s.CommitEvery > 0 {
			return s.compareIsolation(ctx, t)
		}
		return s.reread(ctx, t)
	})
}

// chooseClient warms up the brokers, saturates them with each entry of s.Clients in turn, and returns the fastest
// entry.
func (s Sustained) chooseClient(ctx context.Context, t *testbed, warmup time.Duration) (best Client, err error) {
	// Warm up with one producer, because many producers would overload a cold JVM until their requests time out. Ignore
	// a warm-up that gets no responses, because the following measurements show whether the problem persists.
	_, err = t.start(ctx, "warm up", t.spec(process.LoadTopic, Client{Producers: 1}, warmup)).Wait()
	if err != nil && !errors.Is(err, process.ErrInvalid) {
		return best, err
	}
	rates := make([]float64, len(s.Clients)) // mean rate per setting; negative if a round got no response
	rounds := 1
	if s.Kafka { // Kafka's rate varies widely from second to second, and rises while the JVM warms up.
		rounds = s.KafkaRounds
	}
	for n := range rounds * len(s.Clients) {
		i := n % len(s.Clients)
		if rates[i] < 0 {
			continue
		}
		spec := t.spec(process.LoadTopic, s.Clients[i], s.Trial)
		spec.Warmup = s.Trial / 4
		res, err := t.start(ctx, fmt.Sprintf("try client %d of %d", i+1, len(s.Clients)), spec).Wait()
		switch {
		case errors.Is(err, process.ErrInvalid): // These client settings overload the system; try the others.
			rates[i] = -1
		case err != nil:
			return best, err
		default:
			rates[i] += res.Report.MsgsPerS / float64(rounds)
		}
	}
	var found []string
	bestRate := -1.0
	for i, client := range s.Clients {
		rate := "no response"
		if rates[i] >= 0 {
			rate = conclusion.Grouped(rates[i])
		}
		found = append(found, fmt.Sprintf("%s with %v", rate, client))
		if rates[i] > bestRate {
			best, bestRate = client, rates[i]
		}
	}
	trial := strings.Join(found, "; ")
	if bestRate < 0 {
		return best, fmt.Errorf("%w: could not choose client settings: %s", process.ErrInvalid, trial)
	}
	t.env.Observe(ObservedClient, fmt.Sprintf("%v (records/s in the trial: %s)", best, trial))
	return best, nil
}

// measureDisk measures the raw rates of the disk while the brokers are idle.
func (s Sustained) measureDisk(ctx context.Context, t *testbed) error {
	rates, err := t.trial.MeasureDisk(ctx, s.RawBytes)
	if err != nil || rates.Write == 0 {
		return err
	}
	v := t.env.Rep.Values
	v[conclusion.ValueDiskWrite], v[conclusion.ValueDiskRead] = rates.Write, rates.Read
	v["disk_synced_rate"], v["disk_unsynced_rate"] = rates.Write, rates.Unsynced
	return machine.SyncFS(t.trial.Dir)
}

// saturate writes to the topic at full speed for at least the given duration, and until the steady state has lasted for
// s.SteadyMin. It stores the measured values in the repetition and returns the sustained records/s. The atEnd callback,
// if set, is called before the load stops.
func (s Sustained) saturate(ctx context.Context, t *testbed, client Client, duration time.Duration,
	atEnd func() error) (float64, error) {
	g := t.start(ctx, "saturate", t.spec(process.LoadTopic, client, duration+overtime))
	defer g.Close()
	grown, err := t.awaitRetention(ctx, g)
	if err != nil {
		return 0, err
	}
	all, err := g.After(max(duration, grown.Last().Elapsed+s.Settle+s.SteadyMin))
	if err == nil && atEnd != nil {
		err = atEnd()
	}
	if err != nil {
		return 0, err
	}
	res, err := g.Finish()
	if err != nil {
		return 0, err
	}
	noteErrors(t.env, res)
	noteTransactions(t.env, res)
	t.env.Rep.Values["disk_peak"] = float64(t.freeAtRun - t.freeLeast.Load())
	if err := s.summarize(t.env, grown, all); err != nil {
		return 0, err
	}
	return t.env.Rep.Values["throughput"], nil
}

// summarize stores the values measured under a saturating load in the repetition's result. The argument grown holds the
// samples that were taken before retention began.
func (s Sustained) summarize(b *lab.CellEnv, grown, all lab.Window) error {
	steady, level := all.Since(grown.Last().Elapsed + s.Settle).Steady(b.Rep.Values)
	if steady.Records() == 0 {
		return fmt.Errorf("%w: no record was acknowledged after retention began", process.ErrInvalid)
	}
	b.Observe(ObservedSteady, fmt.Sprintf("retention began after %.0f s; measured from %.0f s to %.0f s, %s",
		grown.Last().Elapsed.Seconds(), steady[0].Elapsed.Seconds(), steady.Last().Elapsed.Seconds(), level))
	v, whole := b.Rep.Values, all.FromStart()
	b.Rep.Series = map[string][]float64{"throughput": whole.Rates()}
	v["throughput"], v["bandwidth"] = steady.Rate(), steady.Rate()*float64(s.RecordBytes)/1e6
	steady.AddCPU(v)
	v["cpu_busy"] = machine.BusyShare(steady[0].Machine, steady.Last().Machine)
	v["first_rate"] = whole[:len(whole)-len(whole.Since(s.First))+1].Rate()
	v["last_rate"] = whole.Since(whole.Last().Elapsed - s.Last).Rate()
	if v["first_rate"] > 0 {
		v["last_of_first"] = v["last_rate"] / v["first_rate"]
	}
	if raw := v[conclusion.ValueDiskWrite]; raw > 0 { // All replicas share one disk.
		v["payload_of_raw"] = v["bandwidth"] * float64(s.Nodes) / raw
	}
	if written, read, ok := steady.Traffic(s.RecordBytes * s.Nodes); ok {
		v[conclusion.ValueDiskTraffic], v["write_amplification"] = written+read, written
	}
	for len(grown) > 2 && grown[0].Acked*int64(s.RecordBytes) < s.BudgetBytes {
		// Skip the samples that were taken before the WAL reached its budget.
		grown = grown[1:]
	}
	if written, read, ok := grown.Traffic(s.RecordBytes * s.Nodes); ok {
		v["growing_traffic"], v["growing_written"] = written+read, written
	}
	return nil
}

// noteErrors counts the records of a load that failed or whose outcome is unknown.
func noteErrors(b *lab.CellEnv, res *lab.LoadResult) {
	n := res.Report.Failed + res.Report.Unknown
	b.Rep.Values["errors"] += float64(n)
	if n > 0 {
		b.Observe(lab.ObservedErrors, fmt.Sprintf("%d records were not acknowledged: %v", n, res.Detail.Errors))
	}
}

// checkOldest reads the oldest retained records for about two seconds and verifies their checksums. WAL reclaim has
// already processed these records. Error: ErrViolation.
func (s Sustained) checkOldest(ctx context.Context, t *testbed) error {
	return checkReadable(ctx, t.env, func() (*lab.LoadResult, error) { return readOldest(ctx, t) })
}

// checkReadable returns ErrViolation unless a reader gets records, and all of them are intact.
func checkReadable(ctx context.Context, b *lab.CellEnv, read func() (*lab.LoadResult, error)) (err error) {
	// Retention still deletes records after the load has ended, and a reader fails if retention deletes records that it
	// has not read yet.
	for range checkAttempts {
		if err := proc.Sleep(ctx, 2*lab.RetentionEvery); err != nil {
			return err
		}
		var res *lab.LoadResult
		if res, err = read(); err != nil {
			continue
		}
		if err = noteRead(b, res); err != nil || res.Detail.Verification.Read > 0 {
			return err
		}
		err = errors.New("the reader got no record")
	}
	if ctx.Err() != nil {
		return err
	}
	return fmt.Errorf("%w: read the oldest records: %d attempts failed: %w", process.ErrViolation, checkAttempts, err)
}

const checkAttempts = 5

func readOldest(ctx context.Context, t *testbed) (*lab.LoadResult, error) {
	spec := t.spec(process.LoadTopic, Client{}, 0)
	spec.Readers = readers
	g := t.start(ctx, "check the oldest records", spec)
	defer g.Close()
	_, _ = g.After(2 * time.Second) // If the reader fails sooner, g.Finish returns its error.
	return g.Finish()
}

// noteRead stores how many records a reader checked. It returns ErrViolation if any record was corrupted.
func noteRead(b *lab.CellEnv, res *lab.LoadResult) error {
	v := res.Detail.Verification
	b.Rep.Values["checked"], b.Rep.Values["corrupted"] = float64(v.Read), float64(v.Corrupted+v.Foreign)
	if v.Corrupted+v.Foreign > 0 { // There is no other writer, so an unrecognized record is corrupt.
		return fmt.Errorf("%w: read %d corrupted and %d intact records",
			process.ErrViolation, v.Corrupted+v.Foreign, v.Read)
	}
	return nil
}

// reread reads the retained records repeatedly for s.Reread. The first pass fills the page cache and is not measured.
func (s Sustained) reread(ctx context.Context, t *testbed) error {
	spec := t.spec(process.LoadTopic, Client{}, 0)
	spec.Readers = readers
	var rates []float64
	var before machine.Pressures
	for spent := time.Duration(0); spent < s.Reread; {
		res, err := t.start(ctx, "read the retained records", spec).Wait()
		if err == nil {
			err = noteRead(t.env, res)
		}
		if err != nil {
			return err
		}
		if before.TotalTicks == 0 {
			before = machine.ReadPressures()
			continue
		}
		rates, spent = append(rates, res.Report.BytesPerS/1e6), spent+res.Detail.Window
	}
	v := t.env.Rep.Values
	v["read_rate"] = stats.Median(rates)
	v["read_cpu_busy"] = machine.BusyShare(before, machine.ReadPressures())
	return nil
}
