package bench_test

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/bench/internal/conclusion"
	"dyno/loadgen"
)

// TestLoadVerdicts runs random loads with random endings and faults on a simulated clock. It compares the counts, the
// live figures, the faults' effects and the verdict with the cluster's own ledger.
func TestLoadVerdicts(t *testing.T) { checkSeeds(t, 30) }

func TestLongLoadVerdicts(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	checkSeeds(t, 1000)
}

func checkSeeds(t *testing.T, seeds uint64) {
	for seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := drawScenario(seed)
				if s.run(t).check(t); t.Failed() {
					t.Logf("%+v", *s)
				}
			})
		})
	}
}

// scenario is a kind of load, an ending and a fault.
type scenario struct {
	pace, reading, ending string
	acks                  loadgen.Acks
	transactions          bool
	agents                int
	rate                  float64
	latency               time.Duration
	trouble               trouble
	length                time.Duration // of the trouble; 0 if it lasts until the undo command
	limit                 string
}

const (
	simRate, lowRate   = 200, 20
	faultAt, simLength = 2500 * time.Millisecond, 9 * time.Second
	simLimit           = 500 * time.Millisecond
)

func oneOf[T any](rng *rand.Rand, list ...T) T { return list[rng.IntN(len(list))] }

func drawScenario(seed uint64) *scenario {
	rng := rand.New(rand.NewPCG(seed, 74))
	s := &scenario{
		pace:    oneOf(rng, "even", "even", "poisson", "burst", "curve", "closed"),
		reading: oneOf(rng, "none", "after", "live", "consumers", "groups"),
		ending:  oneOf(rng, "duration", "records", "stopped", "interrupted", "guarded"),
		acks:    oneOf(rng, loadgen.AcksAll, loadgen.AcksAll, loadgen.AcksLeader),
		agents:  oneOf(rng, 0, 0, 2),
		latency: oneOf(rng, 3*time.Millisecond, 3*time.Millisecond, 20*time.Millisecond),
		trouble: trouble(rng.IntN(int(troubles))),
		length:  oneOf(rng, 0, time.Duration(100+rng.IntN(250))*time.Millisecond, time.Duration(1e9+rng.IntN(2e9))),
		limit:   oneOf(rng, "", "p99<500ms", "p50<500ms", "max<500ms", "errors=0", "lost=0", "recovery=900ms"),
	}
	s.transactions = rng.IntN(4) == 0 && s.acks == loadgen.AcksAll && s.pace != "closed" && s.trouble != losing
	if s.ending == "guarded" {
		s.limit = oneOf(rng, "p99<500ms", "max<500ms", "rate>0.9", "errors=0")
	}
	if s.limit == "rate>0.9" && s.pace == "closed" || s.pace == "curve" && s.ending == "records" {
		s.pace = "even"
	}
	if s.reading == "after" && s.ending == "stopped" || s.reading == "none" && s.limit == "lost=0" {
		s.reading = "live"
	}
	if s.ending == "records" && s.length == 0 { // such a load waits for its records
		s.length = 2 * time.Second
	}
	if s.rate = simRate; rng.IntN(3) == 0 && s.pace != "closed" {
		s.rate = lowRate
	}
	return s
}

func (s *scenario) config(t *testing.T, c *simCluster) loadgen.Config {
	cfg := loadgen.Config{Brokers: c.ListenAddrs(), Topic: "t", Rate: s.rate, Acks: s.acks, ProbeDuration: -1,
		Duration: simLength, Transactions: s.transactions, BufferedBytesMax: 64 << 10,
		Workload: loadgen.Workload{Size: loadgen.Size{Fixed: 64}},
		Faults:   []loadgen.Fault{{At: faultAt, Text: "fault", Run: c.cause(s.trouble, s.length)}},
		Undo:     []loadgen.Fault{{Text: "undo", Run: c.cause(healthy, 0)}}}
	switch s.pace {
	case "poisson", "burst":
		cfg.Profile = loadgen.Profile{Arrivals: loadgen.Arrivals(s.pace), BurstPeriod: 2300 * time.Millisecond,
			BurstDuty: 0.4}
	case "curve":
		if err := cfg.SetShape("rate-curve", "4,5,3"); err != nil { // an outage needs records at all times
			t.Fatal(err)
		}
	case "closed":
		cfg.Rate, cfg.ClosedLoop, s.latency, c.latency = 0, 4, 20*time.Millisecond, 20*time.Millisecond
	}
	cfg.Verify = s.reading != "none"
	cfg.VerifyLive = s.reading == "live" || s.reading != "none" && s.ending == "stopped"
	cfg.Consumers, cfg.Groups = map[string]int{"consumers": 2}[s.reading], map[string]int{"groups": 1}[s.reading]
	switch s.ending {
	case "records":
		cfg.Duration, cfg.Records = 0, int64(s.rate*simLength.Seconds())
	case "stopped":
		cfg.Duration, cfg.UntilStopped = 0, true
	case "interrupted":
		cfg.Duration = 2 * simLength
	}
	if s.transactions {
		cfg.AbortShare = 0.3
	}
	return cfg
}

// runOn runs a load on a simulated cluster, with the given number of agents.
func runOn(ctx context.Context, cfg loadgen.Config, agents int) (*loadgen.Result, error) {
	var wg sync.WaitGroup
	defer wg.Wait()
	for i := range agents {
		near, far := net.Pipe()
		cfg.Agents = append(cfg.Agents, loadgen.Agent{Name: fmt.Sprint("a", i), Conn: near})
		wg.Go(func() { _ = loadgen.ServeAgent(context.WithoutCancel(ctx), far, nil) }) // Run reports a failure
	}
	return loadgen.Run(ctx, cfg)
}

// observed is a finished scenario.
type observed struct {
	*scenario
	*loadgen.Result
	cluster *simCluster
	outcome *bench.LoadOutcome

	liveAcked, liveErrors int64
	silence               time.Duration // the highest live value

	// The ledger gives these figures.
	sent, acked, lost, duplicated, late int64
	slowest                             time.Duration
}

func (s *scenario) run(t *testing.T) *observed {
	o := &observed{scenario: s, cluster: newSimCluster(t, 4, s.latency)}
	cfg := s.config(t, o.cluster)
	var limits []bench.LoadLimit
	if s.limit != "" {
		limit, err := bench.ParseLoadLimit(s.limit, &cfg)
		if limits = append(limits, limit); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(o.cluster.context(t))
	defer cancel()
	guard, elapsed := bench.GuardLoad(limits, 2*time.Second), time.Duration(0)
	cfg.Watch = func(sec *loadgen.Second) string {
		o.liveAcked, o.liveErrors = o.liveAcked+sec.Acked, o.liveErrors+sec.Errors
		o.silence, elapsed = max(o.silence, sec.Silence), elapsed+sec.Length
		if elapsed >= simLength && (s.ending == "stopped" || s.ending == "interrupted") {
			cancel()
		} else if s.ending == "guarded" {
			return guard(sec)
		}
		return ""
	}
	r, err := runOn(ctx, cfg, s.agents)
	if r == nil {
		t.Fatalf("%v in %+v", err, *s)
	}
	o.Result, o.outcome = r, bench.JudgeLoad(r, limits, err)
	synctest.Wait()
	stored := o.cluster.stored(t)
	for id, seen := range o.cluster.ledger {
		o.sent, o.duplicated = o.sent+1, o.duplicated+max(0, stored[id]-1)
		if seen.acked == 0 || seen.acked-seen.intended > simLimit {
			o.late++
		}
		if seen.acked > 0 {
			o.acked, o.lost = o.acked+1, o.lost+max(0, 1-stored[id])
			o.slowest = max(o.slowest, seen.acked-seen.intended)
		}
	}
	return o
}

func (o *observed) check(t *testing.T) {
	o.checkCounts(t)
	o.checkLive(t)
	o.checkFault(t)
	v, want := o.outcome.Verdict(), o.exitCodes()
	if !strings.Contains(want, fmt.Sprintf(" %d ", v.ExitCode)) {
		t.Errorf("the verdict is %+v, want the exit code%s", v, want)
	}
	if failed := fmt.Sprintf("%d of %d records failed", o.Sent-o.Acked, o.Sent); v.ExitCode == 0 &&
		(o.acked < o.sent && !strings.Contains(v.Headline, failed) ||
			o.Lost != nil && o.lost > 0 && !strings.Contains(v.Headline, "records were lost")) {
		t.Errorf("the headline %q hides failed or lost records", v.Headline)
	}
	list := conclusion.LoadChecklist(o.Result, o.outcome)
	if (list.Verdict == gate.Pass) != (v.ExitCode == 0) && o.ending != "interrupted" ||
		o.transactions && strings.Contains(list.Checks[1].Text, "acknowledged records were read back") {
		t.Errorf("the report says %+v, but the exit code is %d", list, v.ExitCode)
	}
}

// checkCounts compares the counts with the ledger. After a rejection, the client also fails records that it has not
// sent yet, and records whose acknowledgement is on its way.
func (o *observed) checkCounts(t *testing.T) {
	if exact := o.trouble != rejecting; o.Sent < o.sent || o.Acked > o.acked ||
		exact && (o.Sent != o.sent || o.Acked != o.acked) {
		t.Errorf("%d sent and %d acknowledged, but the ledger has %d and %d: %v", o.Sent, o.Acked, o.sent, o.acked,
			o.Detail.Errors)
	}
	if o.reading != "none" && (o.Lost == nil || *o.Lost != o.lost || *o.Duplicated != o.duplicated) {
		t.Errorf("verification %+v, but the ledger has %d lost and %d duplicated: %s", o.Detail.Verification, o.lost,
			o.duplicated, o.outcome.Problem)
	}
	for _, code := range []*kerr.Error{kerr.NotLeaderForPartition, kerr.OutOfOrderSequenceNumber} {
		if got, want := o.Detail.Errors["tried again: "+code.Error()], o.cluster.codes[code.Code]; got != want {
			t.Errorf("%d times %s, want %d", got, code.Message, want)
		}
	}
}

// gap returns by how much the sparse records of a partition can blur a time.
func (s *scenario) gap() time.Duration { return time.Duration(10 * float64(time.Second) / s.rate) }

// stalls reports whether the trouble makes records wait.
func (s *scenario) stalls() bool {
	return s.trouble == hung || s.trouble == retrying || s.trouble == down
}

func (o *observed) checkLive(t *testing.T) {
	if o.liveAcked != o.Acked || o.liveErrors != o.Failed+o.Unknown {
		t.Errorf("the seconds add up to %d acknowledged and %d errors: %+v", o.liveAcked, o.liveErrors, o.Report)
	}
	slowest := time.Duration(o.Response.Max)
	if o.Acked == o.Sent && o.Detail.Unsent == 0 && o.duplicated == 0 && o.acks == loadgen.AcksAll &&
		(slowest-o.slowest).Abs() > o.slowest/100+time.Millisecond {
		t.Errorf("the slowest response took %v, want %v", slowest, o.slowest)
	}
	if o.silence > slowest || o.stalls() && !o.transactions && o.silence < o.slowest-1200*time.Millisecond {
		t.Errorf("the live silence reached %v, but the slowest response took %v", o.silence, o.slowest)
	}
	for _, e := range o.Detail.Events {
		if e.Kind == "stall" && e.To-e.From > slowest {
			t.Errorf("a stall of %v, but no response took more than %v", e.To-e.From, slowest)
		}
	}
	lasting := o.length == 0 && o.pace != "burst" && map[string]bool{"p99<500ms": o.stalls() && o.pace != "closed",
		"max<500ms": o.stalls() || o.trouble == slow, "rate>0.9": o.stalls() || o.trouble == rejecting,
		"errors=0": o.trouble == rejecting}[o.limit]
	if stopped := o.Detail.Stopped != ""; o.ending == "guarded" && lasting && !stopped ||
		stopped && (o.trouble == healthy || o.trouble == losing ||
			o.stalls() && o.length > 0 && o.length < simLimit/2 && o.limit != "rate>0.9") {
		t.Errorf("stopped: %q", o.Detail.Stopped)
	}
}

func (o *observed) checkFault(t *testing.T) {
	f := o.Detail.Faults[0]
	if len(o.Detail.Faults) != 2 || !f.Ran || !o.Detail.Faults[1].Ran || f.Outage == nil || f.Before == nil {
		t.Fatalf("faults: %+v", o.Detail.Faults)
	}
	if o.Lost != nil && (*f.Lost != o.lost || *f.Duplicated != o.duplicated) {
		t.Errorf("the fault lost %d and duplicated %d records", *f.Lost, *f.Duplicated)
	}
	if o.trouble == healthy && (f.Recovery == nil || *f.Recovery != 0) {
		t.Errorf("a command without an effect has the recovery %v", f.Recovery)
	}
	// With transactions and in bursts, the producers also pause for reasons of their own.
	if !o.stalls() && o.trouble != rejecting || o.transactions || o.pace == "burst" || o.Detail.Stopped != "" {
		return
	} else if o.length == 0 {
		if f.Recovery != nil {
			t.Errorf("a lasting fault has the recovery %v", *f.Recovery)
		}
		if o.meetsAnyOutage() {
			t.Errorf("a lasting fault meets a limit on its outage: %+v", f)
		}
		return
	}
	if !o.meetsAnyOutage() && o.Detail.Window > faultAt+o.length+time.Second {
		t.Errorf("an outage that has ended meets no limit: %+v", f)
	}
	if o.pace != "poisson" && (*f.Outage-o.length).Abs() > max(o.length/20, o.gap()) {
		t.Errorf("the outage is %v", *f.Outage)
	}
	if o.length > time.Second && o.Detail.Window > faultAt+o.length+3*time.Second &&
		(f.Recovery == nil || *f.Recovery < o.length-simLimit || *f.Recovery > o.length+3*time.Second) {
		t.Errorf("the recovery is %v", f.Recovery)
	}
}

// meetsAnyOutage reports whether the load meets a limit on its outage that is far longer than the load.
func (o *observed) meetsAnyOutage() bool {
	limit := bench.LoadLimit{Figure: "outage", Limit: float64(time.Hour)}
	return bench.JudgeLoad(o.Result, []bench.LoadLimit{limit}, nil).Limits[0].Met
}

// exitCodes returns the exit codes that the ledger allows, each between spaces.
func (o *observed) exitCodes() string {
	failed, ran := o.Sent-o.Acked, " 0 "
	if 2*failed > o.Sent && o.limit != "errors=0" {
		ran = " 69 "
	}
	// The ledger has not seen the records that the client failed itself.
	lateLeast, lateMost := float64(o.late), float64(o.late+failed+o.Detail.Unsent)
	all := float64(o.Sent + o.Detail.Unsent)
	misses := func(certainly, possibly bool) string {
		return map[bool]string{true: " 4 "}[possibly || certainly] + map[bool]string{false: ran}[certainly]
	}
	switch allowed, quantile := map[string]float64{"p50<500ms": 0.5, "p99<500ms": 0.01, "max<500ms": 0}[o.limit]; {
	case o.acks == loadgen.AcksAll && o.reading != "none" && o.lost+o.duplicated > 0:
		return " 1 "
	case o.ending == "interrupted":
		return " 69 "
	case o.Detail.Stopped != "":
		return " 4 "
	case quantile:
		return misses(lateLeast > math.Ceil(1.1*allowed*all), lateMost > math.Floor(0.9*allowed*all))
	case o.limit == "errors=0":
		return misses(o.acked < o.sent, false)
	case o.limit == "lost=0":
		return misses(o.lost > 0, false)
	case o.limit == "rate>0.9":
		return misses(float64(failed) > 0.11*all, o.trouble != healthy)
	case o.limit == "recovery=900ms":
		return misses(o.stalls() && o.slowest > 1500*time.Millisecond, o.trouble != healthy)
	}
	return ran
}
