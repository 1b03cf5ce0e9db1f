package scenario_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
	"dyno/bench/internal/scenario"
	"dyno/bench/record"
	"dyno/wal/vfs"
)

// An unresponsive peer system invalidates one repetition but does not abort the experiment.
func TestSilentPeerIsAnInvalidRepetition(t *testing.T) {
	t.Setenv(labtest.FakeEnv, labtest.FakeHangs)
	b := labtest.BareEnvironment()
	b.Http, b.Peers, b.Dir = http.DefaultClient, labtest.PeersLink(t), t.TempDir()
	c := scenario.NewPlan(lab.ExperimentConfig{}).Nats("arm", "block", scenario.NatsAlways,
		scenario.Shape{SizeBytes: conclusion.Kib, Partitions: 1}, 1)
	if err := c.Measure(t.Context(), b); err != nil {
		t.Fatal(err)
	}
	if b.Rep.Status != record.Invalid || !strings.Contains(b.Rep.Problem, "no answer for 10s") {
		t.Errorf("%s, %q", b.Rep.Status, b.Rep.Problem)
	}
}

// Leader uses each node's report of its own role.
func TestLeaderByItsOwnWord(t *testing.T) {
	const led = `{"partitions":[{"topic":"other","partition":1,"role":"leader"},
		{"topic":"bench","partition":5,"role":"leader"},
		{"topic":"bench","partition":0,"role":"leader"},{"topic":"bench","partition":2,"role":"follower"}]}`
	c, _, client := labtest.Scripted(t, map[string][]string{"/status": {labtest.StatusPage(1, 1)}},
		map[string][]string{"/status": {`{"partitions":[{"topic":"bench","partition":5,"role":"leader"}]}`, led}})
	o := &scenario.Outage{C: c, B: &lab.CellEnv{Http: client}}
	node, parts, err := o.Leader(t.Context())
	if err != nil || node != 1 || !slices.Equal(parts, []int{0, 5}) {
		t.Errorf("node %d leads %v: %v", node, parts, err)
	}
}

// A partition's downtime ends with the acknowledgement of a record that was sent after the kill.
func TestAwayCountsRecordsOfAfterwards(t *testing.T) {
	o := &scenario.Outage{Line: lab.NewTimeline(2)}
	labtest.Report(t, o.Line, lab.Ack{Partition: 0, Sent: 90, At: 120}, lab.Ack{Partition: 0, Sent: 101, At: 150},
		lab.Ack{Partition: 1, Sent: 99, At: 130}, lab.Ack{Partition: 1, Sent: 102, At: 190})
	long, err := o.Away(t.Context(), []int{1, 0}, 100)
	if err != nil || !slices.Equal(long, []float64{90, 50}) {
		t.Errorf("%v, %v", long, err)
	}
}

// A record lost during the fill is a violation. A record that could not be written is an ordinary error.
func TestFillKeepsPromises(t *testing.T) {
	for result, broken := range map[string]bool{`{"violation":"3 lost"}`: true, `{"report":{"failed":3}}`: false} {
		b := labtest.BareEnvironment("sh", "-c",
			`read request; echo '{"kind":"ready"}'; read go; echo '{"kind":"result","result":`+result+`}'`)
		err := scenario.Write(t.Context(), b, lab.LoadSpec{})
		if err == nil || errors.Is(err, process.ErrViolation) != broken || !strings.Contains(err.Error(), "3 ") {
			t.Errorf("%s: %v", result, err)
		}
	}
}

// A stall is still reported if the load generator then fails too.
func TestStandstillOutlivesItsLoad(t *testing.T) {
	b := labtest.BareEnvironment("sh", "-c", `read request; echo '{"kind":"ready"}'; read go;
		echo '{"kind":"progress","progress":{"acks":[{"p":0,"s":1,"a":2}]}}';
		read stop; echo '{"kind":"error","error":"no answer within a minute"}'`)
	o := &scenario.Outage{B: b, Spec: lab.LoadSpec{Partitions: 1}, Line: lab.NewTimeline(1)}
	res, err := o.Load(t.Context(), func(context.Context, *scenario.Outage) error {
		return &lab.Standstill{Of: 1, Patience: time.Second}
	})
	if err != nil || res != nil || b.Rep.Status != record.Failed ||
		!strings.Contains(b.Rep.Problem, "acknowledged no record for 1s") {
		t.Errorf("%v, %v, %+v", res, err, b.Rep)
	}
}

// AwaitQuiet waits while Raft groups are active, and invalidates the repetition if they never become idle.
func TestQuietIsWaitedFor(t *testing.T) {
	page := func(appends, messages int) string {
		return fmt.Sprintf("%s %d\n%s %d\n", scenario.MetricAppends, appends, scenario.MetricMessages, messages)
	}
	var endless []string
	for i := range 1000 {
		endless = append(endless, page(5, i))
	}
	synctest.Test(t, func(t *testing.T) {
		for name, c := range map[string]struct {
			pages     []string
			ok        bool
			says      string // the error, or the repetition's problem
			asked     int    // minimum number of scrapes
			afterward bool   // the last change was seen some time after the beginning
		}{
			"missing metric": {[]string{scenario.MetricAppends + " 1\n"}, false, scenario.MetricMessages, 1, false},
			// The fifth scrape sees the last change, and the quiet period needs several more scrapes.
			"it takes some time": {[]string{page(1, 1), page(1, 2), page(2, 2), page(2, 2), page(2, 3)}, true, "", 6,
				true},
			"they never stop": {endless, false, "did not become idle", 6, false},
		} {
			cl, scripts, client := labtest.Scripted(t, map[string][]string{"/metrics": c.pages})
			b := labtest.BareEnvironment()
			b.Http = client
			ok, err := scenario.AwaitQuiet(t.Context(), b, cl, 35*time.Second)
			if said := fmt.Sprint(err, b.Rep.Problem); ok != c.ok || !strings.Contains(said, c.says) ||
				(b.Rep.Status == record.Invalid) != (c.says != "" && err == nil) {
				t.Errorf("%s: %v, %v, %+v", name, ok, err, b.Rep)
			}
			if asked, after := scripts[0].Asked["/metrics"],
				b.Rep.Values["quiet_after"]; asked < c.asked || (after > 0) != c.afterward {
				t.Errorf("%s: returned after %d scrapes, quiet after %v ns", name, asked, after)
			}
		}
		// Missing metrics produce no values.
		cl, _, client := labtest.Scripted(t, map[string][]string{"/metrics": {scenario.MetricAppends + " 1\n"}})
		b := labtest.BareEnvironment()
		b.Http = client
		if err := scenario.WatchIdle(t.Context(), b, cl, time.Second); err != nil || len(b.Rep.Values) != 2 {
			// cpu and rss come from the kernel.
			t.Errorf("%v, %v", b.Rep.Values, err)
		}
	})
}

// powerSpec returns a load of about two seconds. The power is cut after one second.
func powerSpec() lab.LoadSpec {
	return lab.LoadSpec{Partitions: 3, RF: process.DefaultNodes, Acks: "all", SizeBytes: 256, Rate: 1000, Producers: 1,
		Spread: 1, Window: 2 * time.Second, Seed: 5}
}

func TestPowerCutOfANodeInAChild(t *testing.T) {
	if testing.Short() {
		t.Skip("runs three nodes for some seconds")
	}
	opt := labtest.FakeLab(t, labtest.FakeGood)
	b := labtest.BareEnvironment(opt.Child...)
	b.Seed = 3
	if err := scenario.Power(t.Context(), b, powerSpec(), process.DefaultNodes); err != nil {
		t.Fatal(err)
	}
	if v := b.Rep.Values; b.Rep.Status != record.OK || v["lost"] != 0 || v["acked"] < 1000 {
		t.Errorf("%+v", b.Rep)
	}
}

// Cut stops every disk before it closes any node, and the nodes restart on the data that survived.
func TestPowerCutStopsEveryDisk(t *testing.T) {
	if testing.Short() {
		t.Skip("starts three nodes")
	}
	port, err := process.FreePorts(process.DefaultNodes)
	if err != nil {
		t.Fatal(err)
	}
	c, err := scenario.NewPowerNodes(&scenario.PowerSpec{Load: powerSpec(), Nodes: process.DefaultNodes, Port: port})
	if err != nil {
		t.Fatal(err)
	}
	before := slices.Clone(c.Disks)
	if err := c.Cut(1); err != nil {
		t.Fatal(err)
	}
	for i, disk := range before {
		if _, err := disk.Create("d/new"); !errors.Is(err, vfs.ErrPowerCut) {
			t.Errorf("disk %d still accepts writes: %v", i+1, err)
		}
		if c.Disks[i] == disk || c.Cfg[i].FS != vfs.FS(c.Disks[i]) || c.Nodes[i] == nil {
			t.Errorf("node %d was not restarted on the new disk", i+1)
		}
	}
	if err := c.Close(); err != nil {
		t.Error(err)
	}
}
