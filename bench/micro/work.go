package micro

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"dyno/bench/cell"
	"dyno/engine/partition"
)

// Spec configures one run of the microbenchmark.
type Spec struct {
	Dir  string `json:"dir"` // an empty directory for the run's data
	Seed uint64 `json:"seed"`
	// Scale shortens the run by dividing the number of rounds. It defaults to 1. A shortened run is only a smoke test.
	Scale int `json:"scale"`
	// Profile, if set, is the file that receives a CPU profile of one part of the benchmark, which the field Part
	// names. After the first round, only that part runs. Each round repeats the part several times, because the
	// profiler samples only every 10 ms. The results of a profiled run are not used for comparisons.
	Profile string `json:"profile,omitempty"`
	Part    string `json:"part,omitempty"`
}

// Result holds the measurements of a run. Began and Seconds cover the time from the first round to the last, including
// the waits between rounds.
type Result struct {
	Began   time.Time          `json:"began"`
	Seconds float64            `json:"seconds"`
	Values  map[string]float64 `json:"values"`
	// Work describes the operations in each benchmark round. Two results are comparable only if their Work is equal.
	Work string `json:"work"`
}

// These constants size the benchmark. A round takes about 10 ms. An additional first round is an unmeasured warm-up.
const (
	rounds  = 80
	trimmed = 0.1 // fraction of the rounds dropped at each end by the trimmed mean

	recordBytes     = 1 << 10
	batchRecords    = 16
	batchesMade     = 256 // number of distinct batches, used in rotation
	decodeRecords   = 8_000
	appendRecords   = 256
	appenders       = 64
	produceRecords  = 400
	produceInflight = 5
	fetchPasses     = 12

	profiledTimes = 5 // how many times each round of a profiled run repeats the profiled operation
)

// Work runs the microbenchmark in a child process. It first sends an empty progress event, so that the parent can
// inspect the process. Before each round, it waits for the parent's signal to start.
func Work(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec Spec
	if err := json.Unmarshal(raw, &spec); err != nil {
		return nil, fmt.Errorf("micro: %w", err)
	}
	if err := s.Report(struct{}{}); err != nil {
		return nil, err
	}
	r := &run{spec: spec, batches: batchesOf(spec.Seed), costs: map[string][]cost{}}
	res, err := r.execute(ctx, s)
	if err != nil {
		return nil, fmt.Errorf("micro: %w", err)
	}
	return res, nil
}

type run struct {
	spec    Spec
	batches [][]byte
	costs   map[string][]cost // the time that each operation took in each measured round
}

func (r *run) rounds() int { return max(1, rounds/max(1, r.spec.Scale)) }

// logBytes returns the number of bytes that all rounds append to the log.
func (r *run) logBytes() int64 {
	n := int64((1 + r.rounds()) * appendRecords * recordBytes)
	if r.spec.Part == partAppend {
		n *= profiledTimes
	}
	return n
}

// execute prepares the benchmarked operations and runs all rounds.
func (r *run) execute(ctx context.Context, s *cell.Session) (res *Result, err error) {
	log, err := cell.WAL.Open(ctx, filepath.Join(r.spec.Dir, "log"), 1, r.logBytes())
	if err != nil {
		return nil, fmt.Errorf("append: %w", err)
	}
	defer func() { err = errors.Join(err, log.Close()) }()
	n, err := r.openNode(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, n.close()) }()
	parts := []part{
		{"decode", decodeRecords, r.decode},
		{"fetch", fetchPasses * produceRecords, n.fetch},
		{partAppend, appendRecords, func() error { return r.append(log) }},
		{"produce", produceRecords, n.produce}, // last, so its background work is not charged to other operations
	}
	runtime.GC() // keep the garbage of the preparation out of the measurement
	if err := s.Await(ctx); err != nil {
		return nil, err
	}
	res = &Result{Work: workOf(parts), Began: time.Now()}
	if err := r.round(parts, false); err != nil {
		return nil, errors.Join(ctx.Err(), err)
	}
	if r.spec.Profile != "" {
		err = r.withProfile(parts, func(only []part) error { return r.measured(ctx, s, only) })
	} else {
		err = r.measured(ctx, s, parts)
	}
	if err != nil {
		return nil, err
	}
	res.Seconds, res.Values = time.Since(res.Began).Seconds(), r.values()
	return res, nil
}

// measured runs the rounds that follow the warm-up. Before each round, it waits for the parent's signal to start.
func (r *run) measured(ctx context.Context, s *cell.Session, parts []part) error {
	for range r.rounds() {
		if err := s.Await(ctx); err != nil {
			return err
		}
		if err := r.round(parts, true); err != nil {
			return errors.Join(ctx.Err(), err)
		}
	}
	return nil
}

// withProfile records a CPU profile while it runs the callback. It passes the callback only the benchmark operation
// that Spec.Part selects.
func (r *run) withProfile(parts []part, do func([]part) error) (err error) {
	at := slices.IndexFunc(parts, func(p part) bool { return p.name == r.spec.Part })
	if at < 0 {
		return fmt.Errorf("unknown benchmark part %q", r.spec.Part)
	}
	f, err := os.Create(r.spec.Profile)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := pprof.StartCPUProfile(f); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	return do([]part{parts[at].times(profiledTimes)})
}

// times returns a benchmark operation that runs the operation p n times in a row.
func (p part) times(n int) part {
	once := p.do
	return part{p.name, n * p.records, func() error {
		for range n {
			if err := once(); err != nil {
				return err
			}
		}
		return nil
	}}
}

// workOf describes the benchmarked operations and their record counts, in order. Increment the version constant when an
// operation changes but its record count does not.
func workOf(parts []part) string {
	const version = 2
	text := fmt.Sprintf("version %d, %d rounds (%.0f %% at either end left out) of", version, rounds, 100*trimmed)
	for i, p := range parts {
		text += fmt.Sprintf("%s %s %d", []string{"", ","}[min(i, 1)], p.name, p.records)
	}
	return text + fmt.Sprintf(" records of %d B, %d a batch, %d requests in flight, %d appending", recordBytes,
		batchRecords, produceInflight, appenders)
}

const partAppend = "append"

// part is one benchmarked operation, such as producing or fetching. It runs once in each round.
type part struct {
	name    string
	records int
	do      func() error
}

// cost is the time that one benchmarked operation took in one round.
type cost struct {
	records   int
	cpu, wall time.Duration
}

func (r *run) round(parts []part, measured bool) error {
	for _, p := range parts {
		began, cpu := time.Now(), cpuTime()
		if err := p.do(); err != nil {
			return fmt.Errorf("%s: %w", p.name, err)
		}
		if measured {
			r.costs[p.name] = append(r.costs[p.name], cost{p.records, cpuTime() - cpu, time.Since(began)})
		}
	}
	return nil
}

// values returns the CPU-seconds per million records and the records per second of each benchmarked operation.
func (r *run) values() map[string]float64 {
	values := map[string]float64{}
	for name, costs := range r.costs {
		values[name+"_cpu"] = 1e6 * trimmedMean(costs, func(c cost) float64 {
			return c.cpu.Seconds() / float64(c.records)
		})
		values[name+"_rate"] = 1 / trimmedMean(costs, func(c cost) float64 {
			return c.wall.Seconds() / float64(c.records)
		})
	}
	return values
}

// trimmedMean returns the trimmed mean of a value over the rounds. A hypervisor steals several milliseconds at once,
// and that time is charged to the interrupted round. Without trimming, such rounds would dominate the noise of the
// mean.
func trimmedMean(costs []cost, of func(cost) float64) float64 {
	figures := make([]float64, len(costs))
	for i, c := range costs {
		figures[i] = of(c)
	}
	slices.Sort(figures)
	cut := int(trimmed * float64(len(figures)))
	figures = figures[cut : len(figures)-cut]
	sum := 0.0
	for _, f := range figures {
		sum += f
	}
	return sum / float64(len(figures))
}

// cpuTime returns the user and system CPU time of this process.
func cpuTime() time.Duration {
	var u unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &u); err != nil {
		panic("BUG: getrusage: " + err.Error())
	}
	return time.Duration(u.Utime.Nano() + u.Stime.Nano())
}

// decode validates batches, as the broker does for produced batches.
func (r *run) decode() error {
	for i := range decodeRecords / batchRecords {
		info, err := partition.ParseBatch(r.batches[i%len(r.batches)])
		if err == nil && info.Records != batchRecords {
			err = fmt.Errorf("%w: batch has %d records, want %d", cell.ErrVerify, info.Records, batchRecords)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// append appends records to the log from many goroutines, each with one record in flight.
func (r *run) append(log cell.Log) error {
	errs := make([]error, appenders)
	var wg sync.WaitGroup
	for a := range appenders {
		wg.Go(func() {
			record := [][]byte{r.batches[a][:recordBytes]}
			for range appendRecords / appenders {
				if errs[a] = log.Append(0, record); errs[a] != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// batchesOf generates record batches with random payloads.
func batchesOf(seed uint64) [][]byte {
	var key [32]byte
	for i := range 8 {
		key[i] = byte(seed >> (8 * i))
	}
	source := rand.NewChaCha8(key)
	out := make([][]byte, batchesMade)
	for i := range out {
		out[i] = batchOf(source)
	}
	return out
}
