package experiments

import (
	"errors"
	"fmt"
	"math"
	"os"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/raftcell"
	"dyno/bench/record"
)

// runInFakeLab runs an experiment in a new fake lab.
func runInFakeLab(t *testing.T, name string, cfg lab.ExperimentConfig) *record.Run {
	t.Helper()
	opt := labtest.FakeLab(t, labtest.FakeGood)
	run, err := Run(t.Context(), name, opt, cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, opt.Err)
	}
	return run
}

// measuredOnce checks that each listed configuration has exactly one valid value of each listed quantity.
func measuredOnce(t *testing.T, run *record.Run, values map[string]string) {
	t.Helper()
	for arm, names := range values {
		for name := range strings.FieldsSeq(names) {
			if vs := run.Arm(arm).Values(name); len(vs) != 1 {
				t.Errorf("%s has %d values of %s", arm, len(vs), name)
			}
		}
	}
}

// The test runs one configuration of each kind end to end, with the test binary acting as the brokers. It also checks
// that diverging replicas are reported as a violation.
func TestLongExperimentsOnFakes(t *testing.T) {
	labtest.Long(t)
	addExperiment(t, "fakes", func(cfg lab.ExperimentConfig) lab.Experiment {
		e := Plan("rwlock", cfg) // rwlock has the units of all four cells.
		e.Cells, e.Targets = nil, nil
		for _, c := range [][2]string{{"replication", "closed/nats-always"}, {"transport", "closed/grpc-tls"},
			{"batching", "headline/E-timer"}, {"rwlock", "map/xsync-4"}} {
			from := Plan(c[0], cfg)
			e.Cells = append(e.Cells, from.Cells[armAt(t, from, c[1])])
		}
		return e
	})
	opt := labtest.FakeLab(t, labtest.FakeGood)
	cfg := lab.ExperimentConfig{Quick: true, Dyno: []string{os.Args[0]}, Peers: labtest.PeersLink(t)}
	run, err := Run(t.Context(), "fakes", opt, cfg)
	if err != nil {
		t.Fatalf("%v\n%s", err, opt.Err)
	}
	const load = "throughput response_p50 response_p99 response_p999 broker_cpu client_cpu broker_rss lost "
	measuredOnce(t, run, map[string]string{"closed/nats-always": load,
		"closed/grpc-tls":  load + "fsyncs entries_per_sync duplicated reordered",
		"headline/E-timer": load + "mutex_wait broker_cpu_1 broker_cpu_2 broker_cpu_3",
		"map/xsync-4":      "lookup lookup_writes"})
	for arm, want := range map[string]string{
		"closed/nats-always": "acks:all block:closed load:closed-64 nodes:3 partitions:8 size:1024 sync:always " +
			"system:nats verified:counts-and-all-read-back",
		"closed/grpc-tls": "acks:all block:closed load:closed-64 nodes:3 partitions:8 peer-tls:true size:1024 " +
			"system:dyno transport:grpc verified:all-read-back",
		"headline/E-timer": "acks:all batch:timer block:headline load:closed-64 nodes:3 partitions:1 path:E-timer " +
			"producers:64 size:1024 system:dyno verified:all-read-back",
	} {
		if got := fmt.Sprint(run.Arm(arm).Params); got != "map["+want+"]" {
			t.Errorf("%s: parameters %v", arm, got)
		}
		if told := opt.Err.(*strings.Builder).String(); !strings.Contains(told,
			arm+`, repetition 1","phase":"drain","text":"`) {
			t.Errorf("no progress was reported for %s:\n%s", arm, told)
		}
	}
	for name, want := range map[string]float64{"entries_per_proposal": 4, "proposals_per_batch": 0.5, "polls": 0} {
		if vs := run.Arm("headline/E-timer").Values(name); len(vs) != 1 || vs[0] != want {
			t.Errorf("%s: %v, the fake counts %v", name, vs, want)
		}
	}
	if run.Config["version_nats"] != "v0.0.0-fake" || !strings.Contains(run.Verdict.Text, "xsync") {
		t.Errorf("configuration %v, verdict %+v", run.Config, run.Verdict)
	}
	if out := opt.Out.(*strings.Builder).String(); !strings.Contains(out, "p99.9 ms") ||
		strings.Contains(out, "appends/s") {
		t.Errorf("the table:\n%s", out)
	}

	opt = labtest.FakeLab(t, labtest.FakeApart)
	cfg.Only = []string{scenario.FamilyHeadline}
	run, err = Run(t.Context(), "fakes", opt, cfg)
	if !errors.Is(err, process.ErrViolation) || run.Verdict.Result != record.Failed ||
		!strings.Contains(run.Verdict.Text, "nodes 1 and 3 hold different bytes") {
		t.Errorf("replicas that differ: %v, %+v", err, run)
	}
}

// A repetition is invalid if the child was built with the wrong Raft version.
func TestRaftVersionIsLookedAt(t *testing.T) {
	opt := labtest.FakeLab(t, labtest.FakeGood)
	for version, want := range map[string]string{"v3.6.": record.OK, "v3.7.": record.Invalid} {
		b := labtest.BareEnvironment(opt.Child...)
		if err := measureRaft(t.Context(), b, version, false,
			raftcell.Spec{SizeBytes: 256, Run: 10 * time.Millisecond}); err != nil {
			t.Fatal(err)
		}
		if v := b.Rep.Values; b.Rep.Status != want || v["propose"] <= 0 || v["proposals"] != 1e9/v["propose"] ||
			v["entries"] < 1 {
			t.Errorf("%s: %+v", version, b.Rep)
		}
	}
}

// For both dyno and NATS, each offered rate is a share of the throughput of that system's probe.
func TestLongLatencyOnFakes(t *testing.T) {
	labtest.Long(t)
	run := runInFakeLab(t, "latency-throughput", lab.ExperimentConfig{Quick: true, Only: []string{"dyno", "nats"},
		Dyno: []string{os.Args[0]}, Peers: labtest.PeersLink(t)})
	for _, system := range []string{"dyno", "nats"} {
		probe := run.Arm(probeName(system)).Repetitions[0]
		for _, share := range sweepSharesQuick {
			rep := run.Arm(shareName(system, share)).Repetitions[0]
			v, want := rep.Values, math.Round(probe.Values["throughput"]*float64(share)/100)
			// On a busy machine the generator may be the bottleneck, but the values are still recorded.
			if probe.Status == record.OK &&
				(v["offered"] != want || v["throughput"] <= 0 || v["response_p50"] <= 0 || v["response_p99"] <= 0) {
				t.Errorf("%s at %d %%: %v, want %v offered", system, share, v, want)
			}
			if rep.Order <= probe.Order {
				t.Errorf("%s at %d %% ran before its probe", system, share)
			}
		}
	}
}

// The test kills real leader processes under load, with acks=0 and with acks=all.
func TestLongAcksLossesOnRealNodes(t *testing.T) {
	labtest.Long(t)
	run := runInFakeLab(t, "acks",
		lab.ExperimentConfig{Quick: true, Only: []string{"kill-leader"}, Dyno: []string{labtest.BuildDyno(t)}})
	for _, arm := range []string{"kill-leader/acks-0", "kill-leader/acks-all"} {
		v := run.Arm(arm).Repetitions[0].Values
		if conclusion.Has(v, "resume_median") || v["acked"] < 1000 ||
			strings.HasSuffix(arm, "all") && v["lost"]+v["duplicated"] != 0 {
			t.Errorf("%s: %v", arm, v)
		}
	}
}

func TestLongIdleOnRealNodes(t *testing.T) {
	labtest.Long(t)
	cfg := lab.ExperimentConfig{Quick: true, Only: []string{"0", "1000-restarted"},
		Dyno: []string{labtest.BuildDyno(t)}}
	run := runInFakeLab(t, "idle", cfg)
	for again := 0; again < 2 && run.Arm("1000-restarted").Repetitions[0].Status == record.Invalid; again++ {
		run = runInFakeLab(t, "idle", cfg) // On a busy machine, the groups may not become idle in time.
	}
	const values = "cpu rss heap wire messages syncs goroutines quiet_after"
	measuredOnce(t, run, map[string]string{"0": values, "1000-restarted": values})
	v := run.Arm("1000-restarted").Repetitions[0].Values
	// On a busy machine, a missed node heartbeat can wake the groups. The test therefore leaves it to the experiment to
	// check that there are no messages.
	if v["rss"] < conclusion.Mib || v["wire"] <= 0 || v["goroutines"] < 1 {
		t.Errorf("an idle cluster: %v", v)
	}
	bare := run.Arm("0").Repetitions[0].Values["rss"]
	if got, want := v["rss_per_replica"], (v["rss"]-bare)/1000; math.Abs(got-want) > 1 {
		t.Errorf("%v bytes a replica, want %v", got, want)
	}
}

// The test kills and restarts real processes under load, and reads the records back.
func TestLongRecoveryOnRealNodes(t *testing.T) {
	labtest.Long(t)
	run := runInFakeLab(t, "recovery",
		lab.ExperimentConfig{Quick: true, Only: []string{"kill", "full"}, Dyno: []string{labtest.BuildDyno(t)}})
	measuredOnce(t, run, map[string]string{
		"kill": "resume_median resume_worst rejoin errors lost duplicated reordered corrupted acked kills",
		"full": "full full_ready full_acked stop errors lost"})
	values := func(arm string) map[string]float64 { return run.Arm(arm).Repetitions[0].Values }
	// The lower bounds are sanity checks: a rejoin includes a process start, and a failover includes an election.
	if v := values("kill"); v["kills"] != 2 || v["resume_median"] < 1e6 || v["resume_worst"] < v["resume_median"] ||
		v["rejoin"] < 10e6 ||
		v["lost"] != 0 || v["acked"] < 1000 {
		t.Errorf("kill: %v", v)
	}
	if v := values("full"); v["full"] < 10e6 || v["full"] != max(v["full_ready"], v["full_acked"]) || v["lost"] != 0 {
		t.Errorf("full: %v", v)
	}
	if len(run.Verdict.Targets) != 3 || run.Verdict.Result == record.OK {
		t.Errorf("a quick run must have 3 targets and must not be OK: %+v", run.Verdict)
	}
}

func TestLongGrowthOnRealNodes(t *testing.T) {
	labtest.Long(t)
	run := runInFakeLab(t, "growth", lab.ExperimentConfig{Quick: true, Dyno: []string{labtest.BuildDyno(t)}})
	measuredOnce(t, run,
		map[string]string{"join": "moved even even_of_limit quiet_p99 moving_p99 p99_of_quiet errors lost"})
	// The new node gets a quarter of the three replicas of about 200 MB.
	if v := run.Arm("join").Repetitions[0].Values; v["moved"] < 100e6 || v["moved"] > 250e6 ||
		v["errors"]+v["lost"] != 0 {
		t.Errorf("%v", v)
	}
}
