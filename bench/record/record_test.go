package record

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/perf/benchfmt"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func sample(t *testing.T) *Run {
	t.Helper()
	env, err := Capture(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return &Run{
		Schema: Schema, ID: "20260102.03-produce", Kind: KindSuite,
		Question: "How fast?", Expectation: "Fast enough.",
		Started: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), Seconds: 12.5,
		Commit: Commit{Hash: "unknown"}, Config: map[string]any{"nodes": 1.0, "acks": "all"},
		Seeds: []uint64{1, 1<<64 - 1}, Environment: env,
		Units: []Unit{
			{Name: "throughput", Unit: "records/s", Better: "higher"},
			{Name: "response_p99", Unit: "ns", Better: "lower"},
			{Name: "lost", Unit: "lost", Exact: true},
		},
		Arms: []Arm{{
			Name: "saturate", Params: map[string]string{"size": "1024"},
			Repetitions: []Repetition{
				{Number: 1, Order: 2, Seed: 1, Status: OK,
					Values: map[string]float64{"throughput": 300123.5, "response_p99": 4.25e6, "lost": 0}},
				{Number: 2, Order: 1, Seed: 2, Status: OK, Values: map[string]float64{"throughput": 299000, "lost": 0}},
				{Number: 3, Order: 3, Seed: 3, Status: Invalid, Problem: "the generator was the bottleneck"},
			},
		}},
		Verdict: Verdict{Result: OK, Text: "fine",
			Factors: []Factor{{Name: "itself", Measure: "lost", Arm: "saturate", Against: "saturate",
				Ratio: 1, Low: 1, High: 1, Coverage: 0.5, Repetitions: 2, Claimed: 270}}},
	}
}

func TestRoundTrip(t *testing.T) {
	run := sample(t)
	var b bytes.Buffer
	if err := run.Encode(&b); err != nil {
		t.Fatal(err)
	}
	got, err := Decode(&b)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, run) {
		t.Errorf("decoded %+v\nwant %+v", got, run)
	}
	if vs := got.Arm("saturate").Values("throughput"); len(vs) != 2 || vs[0] != 300123.5 {
		t.Errorf("values %v: an invalid repetition must not count", vs)
	}
}

func TestDecodeRefuses(t *testing.T) {
	var b bytes.Buffer
	if err := sample(t).Encode(&b); err != nil {
		t.Fatal(err)
	}
	good := b.String()
	for _, c := range []struct {
		name, old, new string
		want           error
		word           string
	}{
		{"another version", `"dyno.run/1"`, `"dyno.run/2"`, ErrSchema, "dyno.run/2"},
		{"no schema", `"schema"`, `"shema"`, ErrSchema, ""},
		{"unknown field", `"question"`, `"qestion"`, ErrInvalid, "qestion"},
		{"bad id", `20260102.03-produce`, `produce`, ErrInvalid, "id"},
		{"undeclared value", `"throughput": 300123.5`, `"speed": 1`, ErrInvalid, "speed"},
		{"status", `"status": "invalid"`, `"status": "good"`, ErrInvalid, "status"},
		{"ok with a problem", `"status": "invalid"`, `"status": "ok"`, ErrInvalid, "problem"},
		{"absolute path", `"acks": "all"`, `"acks": "/somewhere"`, ErrInvalid, "absolute path"},
		{"forged facts", `"cores": `, `"cores": 1`, ErrInvalid, "fingerprint"},
		{"verdict", `"result": "ok"`, `"result": "great"`, ErrInvalid, "verdict"},
		{"factor of no arm", `"against": "saturate"`, `"against": "other"`, ErrInvalid, "factor itself"},
		{"factor of no unit", `"measure": "lost"`, `"measure": "found"`, ErrInvalid, "factor"},
		{"two objects", "}\n", "}\n{}", ErrInvalid, "after top-level value"},
		{"cut off", "}\n", "", ErrInvalid, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			at := strings.LastIndex(good, c.old)
			if at < 0 {
				t.Fatalf("%q is not in the sample", c.old)
			}
			bad := good[:at] + c.new + good[at+len(c.old):]
			_, err := Decode(strings.NewReader(bad))
			if !errors.Is(err, c.want) || !strings.Contains(err.Error(), c.word) {
				t.Errorf("got %v, want %v with %q", err, c.want, c.word)
			}
		})
	}
}

// benchstat takes the first configuration in the file as its base.
func TestBenchTextStartsWithTheBase(t *testing.T) {
	run := &Run{ID: "20260102.03-compare", Arms: []Arm{
		{Name: "base", Repetitions: []Repetition{{Order: 2, Status: OK}}},
		{Name: "head", Repetitions: []Repetition{{Order: 1, Status: OK}}}}}
	var b bytes.Buffer
	if err := WriteBench(&b, run); err != nil ||
		!strings.HasSuffix(b.String(), "BenchmarkCompare/arm=base 1\nBenchmarkCompare/arm=head 1\n") {
		t.Errorf("%v:\n%s", err, &b)
	}
}

func TestBenchTextIsReadByBenchfmt(t *testing.T) {
	run := sample(t)
	var b bytes.Buffer
	if err := WriteBench(&b, run); err != nil {
		t.Fatal(err)
	}
	r := benchfmt.NewReader(&b, "bench.txt")
	var got []string // in the order of measurement
	for r.Scan() {
		switch rec := r.Result().(type) {
		case *benchfmt.Result:
			v, _ := rec.Value("throughput-records/s")
			got = append(got, fmt.Sprintf("%s %v", rec.Name, v))
			if commit := rec.GetConfig("commit"); commit != "" {
				t.Errorf("commit %q is configuration: benchstat would not compare two results", commit)
			}
		case *benchfmt.SyntaxError:
			t.Errorf("syntax: %v", rec)
		}
	}
	if err := r.Err(); err != nil {
		t.Fatal(err)
	}
	const name = "Produce/arm=saturate/size=1024 "
	if want := []string{name + "299000", name + "300123.5"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
	units := r.Units()
	if better := units.GetBetter("throughput-records/s"); better != 1 {
		t.Errorf("better = %d, want higher", better)
	}
	if a := units.GetAssumption("lost"); reflect.TypeOf(a).Name() != "assumeExact" {
		t.Errorf("lost is not exact: %T", a)
	}
}

// day is the date of all results in these tests.
var day = time.Date(2026, 3, 4, 23, 0, 0, 0, time.UTC)

func create(t *testing.T, root, name string) *Dir {
	t.Helper()
	d, err := Create(root, name, day)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestNumbersAreTakenOnce(t *testing.T) {
	root := t.TempDir()
	const writers = 24
	ids := make([]string, writers)
	var wg sync.WaitGroup
	for i := range writers {
		wg.Go(func() {
			d, err := Create(root, []string{"a", "b"}[i%2], day)
			if err != nil {
				t.Error(err)
				return
			}
			ids[i] = d.ID()
		})
	}
	wg.Wait()
	seen := map[string]bool{}
	for _, id := range ids {
		if number := id[:min(11, len(id))]; seen[number] {
			t.Errorf("number %s was assigned twice", number)
		} else {
			seen[number] = true
		}
	}
	left, _ := filepath.Glob(filepath.Join(root, ".*"))
	if len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}

func TestNumbersRunOut(t *testing.T) {
	root := t.TempDir()
	want := map[int]string{9: "20260304.09-x", 10: "20260304.10-x", 99: "20260304.99-x",
		100: "20260304.100-x", 999: "20260304.999-x"}
	var ids []string
	for n := 1; n <= numbersMax; n++ {
		id := fmt.Sprintf("20260304.%02d-x", n)
		if want[n] == "" {
			if err := os.Mkdir(filepath.Join(root, id), 0o755); err != nil {
				t.Fatal(err)
			}
		} else if id = create(t, root, "x").ID(); id != want[n] || !idForm.MatchString(id) {
			t.Errorf("number %d is %s, want %s", n, id, want[n])
		}
		ids = append(ids, id)
	}
	if !slices.IsSortedFunc(ids, CompareIDs) {
		t.Error("the ids are not sorted in creation order")
	}
	if _, err := Create(root, "y", day); !errors.Is(err, ErrFull) {
		t.Errorf("got %v, want ErrFull", err)
	}
	if _, err := Create(root, "Not A Name", day); err == nil {
		t.Error("a name with spaces was accepted")
	}
}

// A file can be created only once. A directory becomes a result when it is sealed, and only a sealed directory is kept.
func TestLifeOfAResult(t *testing.T) {
	root := t.TempDir()
	d, given := create(t, root, "produce"), create(t, root, "produce")
	for _, name := range []string{"series.jsonl", ReportFile} {
		f, err := d.Create(name)
		if err != nil {
			t.Fatal(err)
		}
		f.Close()
	}
	if _, err := d.Create("series.jsonl"); !errors.Is(err, os.ErrExist) {
		t.Errorf("second write of one name: %v", err)
	}
	bad, run := sample(t), sample(t)
	bad.Question = ""
	if err := d.Seal(bad); !errors.Is(err, ErrInvalid) {
		t.Errorf("Seal of an invalid run: %v", err)
	}
	if _, err := Open(d.Path()); !errors.Is(err, ErrNotResult) {
		t.Errorf("Open: %v", err)
	}
	if err := d.Seal(run); err != nil {
		t.Fatal(err)
	}
	if _, err := d.Create("late.txt"); !errors.Is(err, ErrSealed) {
		t.Errorf("write after Seal: %v", err)
	}
	if err := d.Seal(run); !errors.Is(err, ErrSealed) {
		t.Errorf("second Seal: %v", err)
	}
	if err := errors.Join(d.Abandon(), given.Abandon()); err != nil {
		t.Fatal(err)
	}
	got, err := Open(d.Path())
	if err != nil || got.ID != d.ID() {
		t.Fatalf("Open after Abandon: %v, %v", got, err)
	}
	if left, _ := os.ReadDir(root); len(left) != 1 {
		t.Errorf("left behind: %v", left)
	}
}

// The committed index matches the committed results.
func TestCommittedIndex(t *testing.T) {
	root := filepath.Join("..", "..", "results")
	want, err := IndexText(root)
	if err != nil {
		t.Fatal(err)
	}
	got, err := os.ReadFile(filepath.Join(root, IndexFile))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s does not match the results: run `dyno report`", IndexFile)
	}
	if lines := bytes.Count(want, []byte{'\n'}); lines < 10 {
		t.Errorf("an index of %d lines: want one for each recorded result", lines)
	}
}

func TestIndexListsAndFindsLatest(t *testing.T) {
	root := t.TempDir()
	var last string
	for _, result := range []string{OK, OK, Invalid} {
		d, run := create(t, root, "produce"), sample(t)
		run.Verdict.Result = result
		if err := d.Seal(run); err != nil {
			t.Fatal(err)
		}
		if result == OK {
			last = d.ID()
		}
	}
	if err := os.CopyFS(root, fstest.MapFS{
		"20260304.177-produce/" + RunFile: {Data: []byte(`{"schema":"dyno.run/0"}`)}, // the newest: 177 comes after 77
		"20260304.077-no-number-of-ours":  {Mode: fs.ModeDir}, "20260305.100-unsealed": {Mode: fs.ModeDir},
	}); err != nil {
		t.Fatal(err)
	}
	create(t, root, "unsealed")
	entries, err := List(root)
	if err != nil || len(entries) != 4 {
		t.Fatalf("%d entries, %v; want 4", len(entries), err)
	}
	if e := entries[3]; !errors.Is(e.Err, ErrSchema) {
		t.Errorf("old schema: %v", e.Err)
	}
	if err := Sweep(root); err != nil {
		t.Fatal(err)
	}
	left, err := os.ReadDir(root)
	if err != nil || len(left) != 5 {
		t.Errorf("%d directories after the sweep, want the 4 with a run.json and the one of another form (%v)",
			len(left), err)
	}
	fp := entries[0].Run.Environment.Fingerprint
	got, err := Latest(root, "produce", fp, nil)
	if err != nil || got == nil || got.ID != last {
		t.Errorf("latest %+v, %v; want %s", got, err, last)
	}
	if got, _ := Latest(root, "produce", "another", nil); got != nil {
		t.Errorf("a result of another machine was found: %s", got.ID)
	}
	if got, err := Latest(filepath.Join(root, "none"), "produce", fp, nil); got != nil || err != nil {
		t.Errorf("missing root: %v, %v", got, err)
	}
}

// TestPlace checks that an absolute path is found anywhere in a configuration, and that other text is not mistaken for
// one.
func TestPlace(t *testing.T) {
	for text, want := range map[string]string{
		"/": "/", "/some where/x": "/some where/x", "//host/x": "//host/x", "/~x": "/~x", "/\u00fcbung": "/\u00fcbung",
		"peer_tls: {cert: /somewhere/cert.pem, key: k}": "/somewhere/cert.pem", "a=/x": "/x",
		"see `/x.y` there": "/x.y`",
		"list: [/x]":       "/x", "from file:///place/x on": "/place/x", `cert: "/x y"`: "/x", "cert:/x": "/x",
		"": "", "all": "", "records/s": "", "1 / 2": "", "http://host/x": "", "three/produce/fsyncs": "", "../x": "",
		"-ldflags='-w -buildid='": "",
	} {
		if got := Place(text); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
