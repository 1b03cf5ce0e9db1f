package compare_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"dyno/bench/bisect"
	"dyno/bench/build"
	"dyno/bench/gate"
	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/compare"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/report/reporttest"
	"dyno/internal/gittest"

	"github.com/goccy/go-yaml"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// playBroker turns the test binary into a broker if it is started as "broker MODE". The mode slow wastes CPU time on
// each produce request, and the mode crash exits at the first one.
func playBroker() {
	if len(os.Args) != 3 || os.Args[1] != "broker" {
		return
	}
	port, _ := strconv.Atoi(os.Getenv("DYNO_PORT"))
	c, err := kfake.NewCluster(kfake.Ports(port))
	if err != nil {
		panic(err)
	}
	c.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		if os.Args[2] == "crash" {
			fmt.Println("out of luck")
			os.Exit(9)
		}
		// All modes use CPU time, so that this time outweighs the noise of the rest of the broker.
		cost := map[bool]float64{false: 0.004, true: 0.012}[os.Args[2] == "slow"]
		begun, _ := process.ReadUsage(os.Getpid())
		for now := begun; now.Cpu < begun.Cpu+cost; {
			now, _ = process.ReadUsage(os.Getpid())
		}
		return nil, nil, false
	})
	select {}
}

// toyProject describes a broker whose behaviour is named in the committed file "mode". The broker is a child of the
// start script.
const toyProject = `build: |
  [ "$(git rev-parse HEAD)" = "$DYNO_COMMIT" ]
  grep -v unbuildable mode > built || { echo syntax error; exit 2; }
start: |
  sleep 600 &
  case $(cat built) in
    exits) echo no such flag; exit 3 ;;
    hangs) echo still thinking; wait ;;
  esac
  "$BROKER" broker "$(cat built)"
workload: load.yaml
warmup: 1ms
window: 100ms
`

// projectComparison creates a repository with one commit for each mode, tagged c0, c1 and so on. It prepares the
// comparison of the last commit with the first. The project file is not committed.
func projectComparison(t *testing.T, modes ...string) (lab.Options, compare.Comparison, *gittest.Repo) {
	broker, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("BROKER", broker)
	r := gittest.New(t)
	for n, mode := range modes {
		r.Write("mode", mode+"\n")
		r.Write("number", strconv.Itoa(n))
		r.Commit(fmt.Sprint("c", n))
	}
	r.Write("dyno.yaml", toyProject)
	r.Write("load.yaml", "closed-loop: 1\nlinger: 20ms\n")
	opt := labtest.FakeLab(t, labtest.FakeGood) // also checks that no process is left
	opt.Data = filepath.Join(t.TempDir(), "it's $(a) dir")
	return opt, compare.Comparison{Judge: afterBlocks(1, nil), Request: compare.Request{Repo: r.Dir, Base: "c0",
		Looks: []int{48}, Project: filepath.Join(r.Dir, "dyno.yaml")}}, r
}

// A comparison is interrupted after its first block, and resumed.
func TestCompareCommitsOfAnotherBroker(t *testing.T) {
	opt, cfg, _ := projectComparison(t, "fine", "slow")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	cut := cfg
	cut.Judge = afterBlocks(2, func(blocks int) {
		if blocks == 1 {
			cancel()
		}
	})
	if _, err := compare.Run(ctx, opt, cut); !errors.Is(err, context.Canceled) ||
		!strings.Contains(err.Error(), "1 of 48 blocks are kept") {
		t.Fatalf("interrupted: %v", err)
	}
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil || v.Blocks != 1 || v.Lane != anybroker.LaneBroker {
		t.Fatalf("%+v, %v", v, err)
	}
	// Each record is one request, which costs the slow commit 12 ms of CPU time.
	if m := v.Metrics[0]; m.Name != "broker_cpu" || m.Head < 0.5*0.012*1e6 {
		t.Errorf("the CPU time of the broker is missing, or belongs to the wrong commit: %+v", m)
	}
	wantWords(t, "the report", reporttest.DrawnReport(t, filepath.Join(opt.Results, v.Result), ""),
		">dyno compare --base "+v.Base, "from an interrupted invocation")
}

func TestBrokersThatDoNotRun(t *testing.T) {
	for mode, c := range map[string]struct {
		want error
		says []string
	}{
		"unbuildable": {build.ErrBuild, []string{"head: HEAD", "does not build: exit status 2", "syntax error"}},
		"exits":       {process.ErrStart, []string{"head: ", "node 1 exited", "exit status 3", "no such flag"}},
		"hangs":       {process.ErrStart, []string{"base: ", "node 1 is not ready after 300ms"}},
	} {
		opt, cfg, r := projectComparison(t, "fine", mode)
		if mode == "hangs" { // a working base might miss so short a timeout
			cfg.Base, cfg.Head = "c1", "c0"
			r.Write("dyno.yaml", toyProject+"ready-timeout: 300ms\n")
		}
		_, err := compare.Run(t.Context(), opt, cfg)
		wantWords(t, mode, fmt.Sprint(err), c.says...)
		if bad := new(benchmark.BadHead); !errors.Is(err, c.want) || errors.As(err, &bad) != (mode != "hangs") {
			t.Errorf("%s: %v", mode, err)
		}
	}
}

func TestProjectFiles(t *testing.T) {
	r := gittest.New(t)
	if _, err := anybroker.FindProject(t.Context(), r.Dir); err == nil || !strings.Contains(err.Error(), "dyno init") {
		t.Errorf("without a file: %v", err)
	}
	r.Write("dyno-workload.yaml", "rate: 7\n")
	lines, err := anybroker.WriteStarterFrom(t.Context(), r.Dir, anybroker.Source{})
	wantWords(t, "init", fmt.Sprint(lines, err), "wrote dyno.yaml", "kept dyno-workload.yaml", "<nil>")
	var workflow struct{ Jobs map[string]any }
	if err := yaml.Unmarshal([]byte(readText(t, r.Dir, ".github/workflows/dyno.yml")), &workflow); err != nil ||
		len(workflow.Jobs) != 1 {
		t.Errorf("workflow: %+v, %v", workflow, err)
	}
	path, err := anybroker.FindProject(t.Context(), filepath.Join(r.Dir, ".github"))
	if err != nil {
		t.Fatal(err)
	}
	starter := readText(t, path)
	want, _, _ := anybroker.ReadProject(path, "", "", nil)
	utf16 := "\xff\xfe" + strings.Join(strings.Split(starter, ""), "\x00") + "\x00"
	for _, text := range []string{starter, strings.ReplaceAll(starter, "\n", "\r\n"), "\ufeff" + starter, utf16,
		strings.ReplaceAll(starter, "\n", "\r")} {
		r.Write("dyno.yaml", text)
		if p, load, err := anybroker.ReadProject(path, "", "", nil); err != nil || *p != *want ||
			load.Config.Rate != 7 {
			t.Errorf("%.20q: %+v, %v", text, p, err)
		}
	}
	for text, says := range map[string]string{
		"": "start is missing", "start: x": "workload is missing", "strat: x": `unknown key "strat"`,
		"start: x\nworkload: none.yaml": "none.yaml", "start: x\nworkload: w\nnodes: 0": "dyno.yaml:3:1: nodes 0",
		"start: caf\xe9": "UTF-8", "start: x\nworkload: w\nnodes: 3\nready: x": "rf is missing",
	} {
		r.Write("dyno.yaml", text)
		if _, _, err := anybroker.ReadProject(path, "", "", nil); !errors.Is(err, process.ErrUsage) ||
			!strings.Contains(err.Error(), says) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// TestLongAnotherBroker uses the production rule. Bisection finds the slow commit and skips a commit that does not
// build. If a broker crashes under load, its runs are invalid.
func TestLongAnotherBroker(t *testing.T) {
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("set DYNO_LONG=1")
	}
	opt, cfg, r := projectComparison(t, "fine", "unbuildable", "fine", "slow", "crash")
	found, err := bisect.Run(t.Context(), opt, bisect.Config{Repo: r.Dir, Base: "c0", Head: "c3",
		Project: cfg.Project, Metric: "broker_cpu"})
	if err != nil || len(found.Candidates) != 1 || found.Candidates[0].Hash != r.Git("rev-parse", "c3") {
		t.Errorf("%+v, %v\n%s", found, err, opt.Out)
	}
	wantWords(t, "the steps", opt.Out.(*strings.Builder).String(), "does not build")
	cfg.Judge = func(_ gate.Rule, e *gate.Evidence) (*gate.Decision, error) {
		if len(e.Blocks) == 0 {
			return &gate.Decision{Verdict: gate.Continue, Need: gate.Need{Blocks: 1}}, nil
		}
		return &gate.Decision{Verdict: gate.Inconclusive}, nil
	}
	v, err := compare.Run(t.Context(), opt, cfg)
	if err != nil || v.Redone != 1 || !strings.Contains(strings.Join(v.Notes, "\n"), "and 2 of head were invalid") {
		t.Errorf("%+v, %v", v, err)
	}
	wantWords(t, "the cautions", opt.Err.(*strings.Builder).String(), "node 1 exited", "exit status 9", "out of luck")
}

// By default, the nodes of both commits keep running. If they exclude each other, each run starts its own nodes.
func TestNodesKeepRunningIfTheyCan(t *testing.T) {
	for _, exclusive := range []bool{false, true} {
		opt, cfg, r := projectComparison(t, "fine", "slow")
		t.Setenv("STARTS", filepath.Join(t.TempDir(), "starts"))
		prologue := `exec 9>>"$STARTS"; echo >&9`
		if exclusive {
			prologue += "; flock -n 9"
		}
		r.Write("dyno.yaml", strings.Replace(toyProject, "sleep 600 &", prologue, 1))
		cfg.Looks = nil
		v, err := compare.Run(t.Context(), opt, cfg)
		if err != nil {
			t.Fatal(err)
		}
		// Four starts precede the first block. A busy machine can make runs invalid, which restarts their nodes.
		starts, sequential := len(readText(t, os.Getenv("STARTS"))), v.Decision.Rule.Sequential != nil
		if sequential == exclusive || exclusive != (starts > 4+4*v.Redone) {
			t.Errorf("exclusive=%v: sequential=%v with %d starts, want a start for each run only if exclusive",
				exclusive, sequential, starts)
		}
	}
}

// Without a project file, a workload runs on three nodes of dyno.
func TestLongWorkloadOnCommitsOfDyno(t *testing.T) {
	labtest.Long(t)
	opt, workload := labtest.FakeLab(t, labtest.FakeGood), filepath.Join(t.TempDir(), "shop.yaml")
	if err := os.WriteFile(workload, []byte("rate: 200\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	v, err := compare.Run(t.Context(), opt, compare.Comparison{Judge: afterBlocks(1, nil), Request: compare.Request{
		Base: "HEAD", Head: "HEAD", Anyway: true, Workload: workload, Looks: []int{48}, Window: time.Second}})
	if err != nil || v.Blocks != 1 || v.Metrics[0].Name != "broker_cpu" || v.Metrics[0].Head <= 0 {
		t.Fatalf("%+v, %v", v, err)
	}
	wantWords(t, "the work", v.Work, "shop.yaml", `"nodes":3`)
}
