package report

import (
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"

	hdr "github.com/HdrHistogram/hdrhistogram-go"
)

// The pooled percentiles match the merged histogram. The band stays within the percentiles of the single repetitions,
// because the bootstrap resamples whole runs rather than records. The chart is omitted if there are too few repetitions
// or no logs.
func TestPooledResponse(t *testing.T) {
	dir := filepath.Join("..", "..", "..", "results", "20261126.01-produce")
	run, err := record.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	arm := run.Arm(conclusion.ArmHalf)
	p, err := readPool(dir, arm)
	if err != nil || len(p.runs) != len(arm.Repetitions) || len(p.runs) < PooledLeast {
		t.Fatalf("%d runs of %d: %v", len(p.runs), len(arm.Repetitions), err)
	}
	var each []*hdr.Histogram
	merged := new(hdr.Histogram)
	for _, rep := range arm.Repetitions {
		log, err := readLog(filepath.Join(dir, "reps", fmt.Sprintf("half-%d", rep.Number), "latency.hlog"))
		if err != nil {
			t.Fatal(err)
		}
		h := log.Total["response"]
		each = append(each, h)
		if len(each) == 1 {
			merged = hdr.Import(h.Export())
		} else if lost := merged.Merge(h); lost > 0 {
			t.Fatalf("%d records do not fit", lost)
		}
	}
	if p.records() != merged.TotalCount() {
		t.Errorf("%d records, want %d", p.records(), merged.TotalCount())
	}
	for d := 0.0; d <= 5; d += spectrumBand {
		if got, want := p.at(p.runs, d), percentile(merged, d); math.Abs(got/want-1) > 2e-3 {
			t.Errorf("%v decades: %v ms, want %v", d, got, want)
		}
		least, most := math.Inf(1), 0.0
		for _, h := range each {
			least, most = min(least, percentile(h, d)), max(most, percentile(h, d))
		}
		if low, high := p.interval(d); low > p.at(p.runs, d) || high < p.at(p.runs, d) || low < least*0.998 ||
			high > most*1.002 || low == high && d > 1 {
			t.Errorf("%v decades: %v to %v, the repetitions have %v to %v", d, low, high, least, most)
		}
	}
	charts := func(dir string) int {
		var s section
		if err := s.pooled(run, dir); err != nil {
			t.Error(err)
		}
		return len(s.Figures)
	}
	if charts(dir) != 1 || charts(t.TempDir()) != 0 {
		t.Error("want a chart with logs, and none without")
	}
	run.Arm(conclusion.ArmHalf).Repetitions[0].Status,
		run.Arm(conclusion.ArmSaturate).Repetitions[2].Status = record.Invalid, record.Failed
	if charts(dir) != 0 {
		t.Error("got a chart with only two valid repetitions")
	}
}

// An arm's name keeps its system prefix if the block contains several systems.
func TestNamesInABlock(t *testing.T) {
	run := new(record.Run)
	for _, arm := range [][2]string{{"dyno/10", "sweep"}, {"knee/dyno", "knee"}, {"nats/10", "sweep"}} {
		params := map[string]string{conclusion.ParamBlock: arm[1]}
		run.Arms = append(run.Arms, record.Arm{Name: arm[0], Params: params})
	}
	var got []string
	for _, b := range blocksOf(run, conclusion.ParamBlock) {
		for _, arm := range b.Arms {
			got = append(got, b.Name+" "+b.shortName(arm))
		}
	}
	if want := []string{"sweep dyno/10", "sweep nats/10", "knee dyno"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// For each measured quantile, each system has one line, sorted by offered rate.
func TestRatesBySystem(t *testing.T) {
	p := &page{Run: new(record.Run), hues: map[string]int{}}
	for _, arm := range []struct {
		system, share string
		offered       float64
	}{{"dyno", "", 90e3}, {"nats", "50", 10e3}, {"dyno", "50", 50e3}, {"dyno", "10", 10e3}} {
		values := map[string]float64{"offered": arm.offered, "response_p99": 7e6}
		rep := record.Repetition{Status: record.OK, Values: values}
		p.Run.Arms = append(p.Run.Arms, record.Arm{Name: arm.system + arm.share, Repetitions: []record.Repetition{rep},
			Params: map[string]string{conclusion.ParamSystem: arm.system, conclusion.ParamShare: arm.share}})
	}
	s, err := p.rates()
	if err != nil || len(s.Figures) != 1 || len(s.Figures[0].Keys) != 2 {
		t.Fatalf("%+v, %v", s.Figures, err)
	}
	const want = "[[dyno 10 10k 7] [dyno 50 50k 7] [nats 50 10k 7]]"
	if got := fmt.Sprint(s.Figures[0].Data.Rows); got != want {
		t.Errorf("%s, want %s", got, want)
	}
}

func TestBlockChanges(t *testing.T) {
	rep := func(number int, v float64, status string) record.Repetition {
		return record.Repetition{Number: number, Status: status, Values: map[string]float64{"rate": v}}
	}
	run := &record.Run{Arms: []record.Arm{
		{Name: "base", Repetitions: []record.Repetition{rep(1, 100, record.OK), rep(4, 100, record.OK),
			rep(37, 100, record.OK), rep(40, 400, record.OK), rep(41, 1, record.OK)}},
		{Name: "head", Repetitions: []record.Repetition{rep(2, 80, record.OK), rep(3, 80, record.OK),
			rep(38, 200, record.OK), rep(39, 200, record.OK), rep(42, 5, record.Invalid)}},
	}}
	for better, want := range map[string][]float64{"higher": {-20, 0}, "lower": {-20, 0}} {
		got := blockChanges(run, &conclusion.Verdict{}, "", record.Unit{Name: "rate", Better: better})
		if !slices.EqualFunc(got, want, func(a, b float64) bool { return math.Abs(a-b) < 1e-9 }) {
			t.Errorf("%s is better: %v, want %v", better, got, want)
		}
	}
	if got := blockChanges(run, &conclusion.Verdict{}, "confirm-", record.Unit{Name: "rate"}); got != nil {
		t.Errorf("no confirmation: %v", got)
	}
}

func TestRepeat(t *testing.T) {
	commit := record.Commit{Hash: "abc"}
	for want, run := range map[string]*record.Run{
		"git checkout abc; make build; bin/dyno bench produce --nodes 3 --size 1024 --window 5s --warmup 0.5s " +
			"--seed 5": {
			// the default number of producers
			ID: "20260101.01-produce", Kind: record.KindSuite, Commit: commit,
			Seeds: []uint64{5, 6}, Config: map[string]any{"nodes": 3, "record_bytes": 1024, "window_s": 5.0,
				"warmup_s": 0.5, "producers": 2.0}},
		"git checkout abc; make build; make build-peers; bin/dyno experiment fsync --only a,b --repetitions 10 " +
			"--seed 1": {ID: "20260101.01-fsync-part", Kind: record.KindExperiment, Commit: commit,
			Config: map[string]any{"only": "a,b", "repetitions_headline": 10.0, "repetitions_asked": 10.0, "seed": 1.0,
				"version_x": "1"}},
		"make build; bin/dyno experiment rwlock --seed 2": {ID: "20260101.01-rwlock", Kind: record.KindExperiment,
			Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"repetitions_headline": 10.0, "seed": 2.0}}, // the default number of repetitions
		"make build; bin/dyno maxrate --slo p99=10ms --slo p999=50ms --nodes 1 --acks all --bad 0.05 --start 10000 " +
			"--highest 100000000 --trial 3s --confirm 15s --trials-max 300": {
			ID: "20260101.01-maxrate", Kind: record.KindExperiment, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"slo": "p99<=10ms,p999<=50ms", "nodes": 1.0, "acks": "all", "bad": 0.05,
				"start": 1e4, "highest": 1e8, "trial_s": 3.0, "confirm_s": 15.0,
				"trials_max": 300.0, "producers": 0.0}},
		"make build; bin/dyno maxrate --slo max=1s --brokers HOST:PORT,... --topic TOPIC --create --producers 4 " +
			"--rf 1": {
			ID: "20260101.02-maxrate", Kind: record.KindExperiment, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"slo": "max<=1s", "brokers": 2.0, "topic": "01234567", "create": true, "rf": 1.0,
				"producers": 4.0}},
		"make build; bin/dyno maxrate --workload FILE --nodes 1": {
			ID: "20260101.03-maxrate", Kind: record.KindExperiment, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"workload": "0123", "nodes": 1.0, "record_bytes": 77.0, "producers": 0.0}},
		"make build; bin/dyno bench produce --nodes 1 --producers 4": {ID: "20260101.01-produce",
			Kind: record.KindSuite, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"nodes": 1.0, "producers": 4.0}},
		"make build; bin/dyno compare --base a --head b --micro --blocks 12 --metric m --mutant spin-record:9 " +
			"--steal-max 0.3 --foreign-max 0.1 --memory-max 0.05 --seed 5": {
			ID: "20260101.01-compare-micro", Kind: record.KindComparison, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"base": "a", "head": "b", "lane": "micro", "mutant": "spin-record:9", "seed": "5",
				"rule": map[string]any{"looks": []any{12.0},
					"metrics": []any{map[string]any{"name": "m", "bound": 0.1}}},
				"limits": map[string]any{"steal": 0.3, "foreign": 0.1, "psi_memory": 0.05, "psi_io": 1.0}}},
		"make build; cat > settings.yaml <<'END'\nwal: {}\nEND; bin/dyno compare --base a --head b --window 4s " +
			"--warmup 1s --config settings.yaml": {
			ID: "20260101.01-compare-t", Kind: record.KindComparison, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"base": "a", "head": "b", "lane": "t", "window_s": 4.0, "warmup_s": 1.0,
				"settings": "wal: {}\n"}},
		"make build; bin/dyno gate --lane t --base a --head b": { // Several looks or null blocks imply the gate.
			ID: "20260101.02-compare-t", Kind: record.KindComparison, Commit: record.Commit{Hash: record.Unknown},
			Config: map[string]any{"base": "a", "head": "b", "lane": "t",
				"rule": map[string]any{"looks": []any{6.0, 12.0}, "nulls": 4.0}}},
		"make build; bin/dyno compare --base a --head a --anyway": {ID: "20260101.03-compare-t",
			Kind:   record.KindComparison,
			Commit: record.Commit{Hash: record.Unknown}, Config: map[string]any{"base": "a", "head": "a", "lane": "t"}},
		"make build; bin/dyno experiment idle --quick": {ID: "20260101.01-idle-quick", Kind: record.KindExperiment,
			Commit: record.Commit{Hash: record.Unknown}},
	} {
		if got := strings.Join(reproduceCommands(run), "; "); got != want {
			t.Errorf("%s: %q, want %q", run.ID, got, want)
		}
	}
}
