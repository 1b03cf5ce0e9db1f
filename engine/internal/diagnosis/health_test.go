package diagnosis

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/engine/admin"
	"dyno/engine/ids"
	"dyno/engine/internal/metastore/metatest"
	"dyno/engine/internal/txn"
	"dyno/engine/metadata"
	"dyno/internal/problem"
)

// healthyFacts returns a function that describes a healthy cluster of three nodes. Node 2 leads the partitions of
// topic t, and all of them end at offset 100.
func healthyFacts(t *testing.T, partitions int, configs map[string]string) func() *facts {
	n := metatest.Start(t, "", "", "")
	id := ids.TopicID{1}
	n.Change(&metadata.CreateTopic{Name: "t", ID: id, Configs: configs,
		Partitions: slices.Repeat([][]ids.NodeID{{2, 3, 1}}, partitions)})
	return func() *facts {
		f := &facts{now: time.Now(), self: 1, image: n.Meta.Image(), configs: new(n.Meta.Configs()),
			answers: map[ids.NodeID]*answer{}}
		for node := range ids.NodeID(3) {
			f.answers[node+1] = &answer{Report: admin.Report{Cluster: "test", Node: node + 1, Controller: 1,
				Disk:   admin.Disk{FreeBytes: 150e9, SizeBytes: 1000e9},
				Topics: []admin.TopicReport{{ID: id, Bytes: 700e9}}}}
		}
		led := &f.answers[2].Topics[0].Led
		for p := range ids.Partition(partitions) {
			*led = append(*led, admin.Led{Partition: p, End: 100, OldEnd: 80})
		}
		return f
	}
}

func position(offset ids.Offset, idle time.Duration, members int) func(*facts) {
	return func(f *facts) {
		f.answers[3].Positions = []admin.GroupOffset{
			{Group: "g", Members: members, Topic: "t", Offset: offset, IdleMS: idle.Milliseconds()},
			{Group: "g", Members: members, Topic: "t", Partition: 1, Offset: 95},
		}
	}
}

func blockedFor(d time.Duration) func(*facts) {
	return func(f *facts) {
		f.answers[2].Topics[0].Led[1].Blocker = admin.Blocker{First: 40, HeldMS: d.Milliseconds()}
	}
}

func fail(err error, nodes ...ids.NodeID) func(*facts) {
	return func(f *facts) {
		for _, id := range nodes {
			f.answers[id] = &answer{err: err}
		}
	}
}

func TestAssess(t *testing.T) {
	const healthy = "healthy: no problems"
	base := healthyFacts(t, 2, map[string]string{"min.insync.replicas": "2"})
	for _, c := range []struct {
		name            string
		change          func(*facts)
		summary, detail string
	}{
		{"nothing", func(*facts) {}, healthy, ""},
		{"a follower is down", fail(admin.ErrUnreachable, 3), "degraded: node down", "Replicas on this node: 2"},
		{"the leader is down", fail(admin.ErrUnreachable, 2), "critical: partitions without a leader, node down",
			"2 of its 2 partitions"},
		{"two are down", fail(admin.ErrUnreachable, 2, 3),
			"critical: no majority, partitions without a leader, node down", "only 1 of the 3"},
		{"a follower is older", fail(admin.ErrNoReport, 3), healthy, ""},
		{"no controller", func(f *facts) {
			for _, a := range f.answers {
				a.Controller = 0
			}
		}, "critical: no majority", "have not elected"},
		{"two start", func(f *facts) { f.answers[1].NotServing, f.answers[3].NotServing = "step 1", "step 3" },
			"critical: too few replicas in sync, node starting", "step 3"},
		{"low disk", func(f *facts) { f.answers[3].Disk.FreeBytes-- }, "degraded: disk nearly full",
			"the largest is t with 700 GB"},
		{"other programs fill a large disk", func(f *facts) {
			f.answers[2].Disk.FreeBytes, f.answers[2].Topics[0].Bytes = 10e9, 1
		}, healthy, ""},
		{"other programs fill it further", func(f *facts) {
			f.answers[2].Disk.FreeBytes, f.answers[2].Topics[0].Bytes = 9e9, 1
		}, "degraded: disk nearly full", "other programs take 991 GB"},
		{"unknown disk", func(f *facts) { f.answers[3].Disk.FreeBytes = -1 }, healthy, ""},
		{"full disk", func(f *facts) { f.answers[3].Disk.Full = true }, "critical: disk full", "Node 3 rejects"},
		{"old WAL", func(f *facts) { f.answers[3].OldLogs = 1 }, "degraded: WAL replaced", "Node 3"},
		{"damage", func(f *facts) {
			f.answers[2].Disk.Full = true
			f.answers[3].Damage = []Damage{{Topic: "t", From: -1, State: "waiting"},
				{Topic: "t", From: 5, To: 9, State: "lost"}}
		}, "critical: records lost, disk full, damaged records", "offsets 5 to 8 of t/0"},
		{"one partition is stuck", position(79, time.Minute, 1), "degraded: consumer stuck",
			"for 1m0s in partition 0 of topic t. Its lag in records is 26."},
		{"a slow consumer", position(0, 59*time.Second, 1), healthy, ""},
		{"new records in an idle topic", position(80, 5*time.Hour, 1), healthy, ""},
		{"the application has stopped", position(0, 59*time.Minute, 0), "degraded: consumer stuck", "no members"},
		{"a transaction within the margin", blockedFor(16 * time.Minute), healthy, ""},
		{"a hanging transaction", blockedFor(17 * time.Minute), "degraded: transaction hanging",
			"abort --topic t --partition 1 --start-offset 40"},
		{"compaction fails", func(f *facts) { f.answers[2].Topics[0].Led[1].CompactionError = "no room" },
			"degraded: compaction failing", "Node 2 cannot compact t/1: no room."},
		{"a kind of a newer dyno, with many cases on one node", func(f *facts) {
			p := admin.Problem{Kind: "new", Title: "New", Critical: true, Count: 9, Details: strings.Split("abcde", "")}
			f.answers[2].Problems, f.answers[3].Problems = []admin.Problem{p}, []admin.Problem{p}
			f.answers[3].Disk.FreeBytes--
		}, "critical: new, disk nearly full", "18 [Node 2: a. Node 3: a. Node 2: b."},
		{"an older dyno reports fewer settings", func(f *facts) {
			f.answers[1].Settings = map[string]string{"old": "1", "new": "2"}
			f.answers[2].Settings = map[string]string{"old": "1"}
		}, healthy, ""},
		{"all batches fit into segments of different sizes", func(f *facts) {
			f.answers[1].BatchBytesMax, f.answers[2].BatchBytesMax = 2<<20, 32<<20
		}, healthy, ""},
		{"an unused group", position(0, time.Hour, 0), healthy, ""},
	} {
		f := base()
		c.change(f)
		if h := assess(f); h.Summary != c.summary || !strings.Contains(fmt.Sprint(h.Problems), c.detail) {
			t.Errorf("%s: %q, want %q with %q in %v", c.name, h.Summary, c.summary, c.detail, h.Problems)
		}
	}
}

// The metadata says which replicas are behind or moving, and who leads if the leader is too old to report.
func TestAssessMetadata(t *testing.T) {
	f := healthyFacts(t, 1, nil)()
	topic, _ := f.image.Topic("t")
	p := &topic.Partitions[0]
	p.Leader, p.ISR, p.Target, p.Adding = 2, []ids.NodeID{2}, []ids.NodeID{2, 3, 1}, []ids.NodeID{1}
	fail(admin.ErrNoReport, 2)(f)
	position(0, time.Minute, 1)(f)
	h := assess(f)
	if h.Summary != "degraded: replicas out of sync" || h.Problems[0].Count != 1 || len(h.Moves) != 1 || !h.Partial ||
		h.Groups[0].Lag != -1 {
		t.Errorf("%+v", h)
	}
}

func TestRunbookHasEveryProblem(t *testing.T) {
	runbook, err := os.ReadFile("../../../docs/runbook.md")
	if err != nil {
		t.Fatal(err)
	}
	all := slices.Clone(kinds[:])
	for _, k := range problem.Kinds {
		all = append(all, Problem{Title: k.Title})
	}
	for _, p := range all {
		if !strings.Contains(string(runbook), "\n### "+p.Title+"\n") {
			t.Errorf("the runbook has no entry %q", p.Title)
		}
	}
}

const hostile = `<img src=x onerror=alert(1)><script>alert(2)</script>`

// troubledHealth returns a cluster with 10,000 partitions, many problems, and hostile names.
func troubledHealth(t *testing.T) *Health {
	f := healthyFacts(t, 10_000, nil)()
	fail(admin.ErrUnreachable, 3)(f)
	topic, _ := f.image.Topic("t")
	topic.Partitions[7].Target, topic.Partitions[7].Adding = []ids.NodeID{2, 3, 1}, []ids.NodeID{1}
	f.answers[1].Disk.FreeBytes = 2e9
	f.answers[2].DiskUse = &admin.DiskUse{Bottleneck: true, BytesPerSecond: map[string]int64{"commit": 2e6, hostile: 1}}
	f.answers[2].Version = "dyno commit 2a11f3bc2efd, with changes"
	f.answers[2].Problems = []admin.Problem{{Title: "Certificate not reloaded", Count: 1, Details: []string{hostile}}}
	f.answers[2].Topics[0].Led = f.answers[2].Topics[0].Led[:9000]
	f.answers[2].Damage = []Damage{{Topic: "t", From: 5, To: 9, State: "lost", Stopped: true, Since: f.now,
		Reason: hostile + "\x1b\u202e"}}
	for i, name := range []string{hostile, "a\x1b[2J\u202e", strings.Repeat("long", 9000)} {
		f.answers[2].Positions = append(f.answers[2].Positions,
			admin.GroupOffset{Group: displayName(name), State: "Stable", Members: i, Topic: "t", IdleMS: 90_000})
	}
	open := map[string]txn.State{hostile + "\x1b": {Phase: txn.Ongoing, StartMS: 1,
		Topics: slices.Repeat([]txn.Partitions{{Topic: hostile}}, 7)}}
	for i := range 30 {
		open[fmt.Sprint("young-", i)] = txn.State{Phase: txn.Ongoing, StartMS: 5000}
	}
	for _, r := range []*answer{f.answers[1], f.answers[2]} {
		r.OpenTransactions, r.Transactions = len(open), describeTransactions(open, 90_001)
	}
	for i := range 1000 {
		f.answers[1].Positions = append(f.answers[1].Positions,
			admin.GroupOffset{Group: fmt.Sprint("group-", i), State: "Stable", Members: 1, Topic: "t", Offset: 99})
	}
	return assess(f)
}

// writePage stands in for the route of the status page.
func writePage(w http.ResponseWriter, r *http.Request, h *Health) {
	WritePage(w, h, r.FormValue("q"), r.FormValue("all") == "1")
}

func TestPage(t *testing.T) {
	h := troubledHealth(t)
	if len(h.Transactions) != transactionsShown || h.OpenTransactions != 62 || h.Transactions[1].AgeMS != 90_000 {
		t.Errorf("%d open transactions, of which these are shown: %+v", h.OpenTransactions, h.Transactions)
	}
	for query, want := range map[string]string{
		"?q=none":         "&lt;/script&gt; and 2 more</td>",
		"":                "The first 50 of 1000 rows are shown",
		"?q=GROUP-999":    "<bdi>group-999</bdi>",
		"?q=t":            "The first 50 of 10000 rows are shown",
		`?q="><img+src=x`: "None match the filter",
	} {
		w := httptest.NewRecorder()
		writePage(w, httptest.NewRequest("GET", "/"+query, nil), h)
		page := w.Body.String()
		if !strings.Contains(page, want) || !strings.Contains(page, "</html>") || len(page) > 100_000 {
			t.Errorf("%q: want a complete page with %q, got %d bytes:\n%s", query, want, len(page), page)
		}
		if strings.Contains(page, "<img") || strings.ContainsAny(page, "\x1b\u202e") {
			t.Errorf("%q: a name is not shown as text", query)
		}
	}
}

func TestBottleneckIsNoProblem(t *testing.T) {
	f := healthyFacts(t, 1, nil)()
	f.answers[2].DiskUse = &admin.DiskUse{LimitBytesPerSecond: 20e6, SaturatedPercent: 80, Bottleneck: true,
		BytesPerSecond: map[string]int64{"commit": 2e6, "consumer": 15e6}, UnsortedBytes: 3e9}
	h, page := assess(f), httptest.NewRecorder()
	if h.State != "healthy" || len(h.Problems) > 0 {
		t.Errorf("the cluster is %s", h.Summary)
	}
	writePage(page, httptest.NewRequest("GET", "/", nil), h)
	for _, want := range []string{"the bottleneck for 80 %", "consumer 15 MB/s, commit 2.0 MB/s", "20 MB/s", "3.0 GB"} {
		if !strings.Contains(page.Body.String(), want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}
