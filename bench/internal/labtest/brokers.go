package labtest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"dyno/bench/cell"
	"dyno/bench/internal/benchmark"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/machine"
	"dyno/bench/internal/process"
	"dyno/bench/micro"
	"dyno/engine"
	"dyno/engine/ids"
	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The test binary acts as a fake dyno binary. With the argument "up" it runs a cluster of fake brokers in one process.
// With the argument "child" it runs one measurement. If it is invoked as dyno-peers, it fakes that program.
const (
	FakeEnv = "DYNO_BENCH_FAKE" // selects the behavior of the fake broker
	markEnv = "DYNO_BENCH_MARK" // identifies the test that started a process

	fakePeersName = "dyno-peers"
)

// These values of the FakeEnv variable select the behavior of the fake broker.
const (
	FakeGood   = "good"
	FakeSilent = "silent" // never reports that it is ready
	FakeBroken = "broken" // exits at once with an error
	FakeApart  = "apart"  // node 3 reports a different checksum
	FakeDies   = "dies"   // crashes during the load
	// FakeLoses selects a fake dyno with working brokers but a faulty microbenchmark. The benchmark loses records if
	// its directory is named FakeLoses, and crashes if its directory is named FakeDies.
	FakeLoses = "loses"
	FakeHangs = "hangs" // a fake third-party system whose servers stop responding
	FakeOld   = "old"   // an old dyno that lacks the current flags and job types
)

// PlayDyno runs the fake dyno and exits, if the test binary was started as a fake. Otherwise PlayDyno returns at once.
// The serve callback is the main function of the child process that runs dyno's measurements.
func PlayDyno(serve func(context.Context, io.Writer) error) {
	way := os.Getenv(FakeEnv)
	if len(os.Args) < 2 || way == "" {
		return
	}
	if filepath.Base(os.Args[0]) == fakePeersName {
		os.Exit(fakePeers(os.Args[1]))
	}
	switch os.Args[1] {
	case "up":
		os.Exit(fakeUp(os.Args[2:]))
	case "child", "bench":
		switch way {
		case FakeOld:
			os.Exit(fakeChildOf(nil))
		case FakeLoses:
			os.Exit(fakeChildOf(map[string]cell.Work{lab.WorkMicro: losesRecords}))
		}
		if err := serve(context.Background(), os.Stdout); err != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
}

// RemoveDyno deletes the binaries that were built for the tests, and exits with the given code.
func RemoveDyno(code int) {
	for _, dir := range scratch {
		_ = os.RemoveAll(dir) // leftovers in the temporary directory are harmless
	}
	os.Exit(code)
}

// Long skips a test that takes ten seconds or more, unless `make test-slow` or `make test-long` runs it. The test's
// name must start with TestLong, because `make test-slow` selects tests by name.
func Long(t *testing.T) {
	t.Helper()
	if !strings.HasPrefix(t.Name(), "TestLong") {
		t.Fatal("the name of a long test must start with TestLong, or make test-slow does not run it")
	}
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("takes ten seconds or more: make test-slow runs it")
	}
}

// RealDyno builds the real dyno binary once, for tests that need to kill individual nodes.
var RealDyno = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "dyno-bench-test-")
	if err != nil {
		return "", err
	}
	scratch = append(scratch, dir)
	bin := filepath.Join(dir, "dyno")
	if out, err := exec.Command("go", "build", "-o", bin, "dyno/cmd/dyno").CombinedOutput(); err != nil {
		return "", fmt.Errorf("%w: %s", err, out)
	}
	return bin, nil
})

var scratch []string // directories of binaries that tests share

// BuildDyno returns the path of the real dyno binary.
func BuildDyno(t *testing.T) string {
	t.Helper()
	bin, err := RealDyno()
	if err != nil {
		t.Fatal(err)
	}
	return bin
}

// fakeChildOf acts as a benchmark child process that supports the given job types, and returns the exit code.
func fakeChildOf(works map[string]cell.Work) int {
	in, err := cell.Stdin()
	if err == nil {
		err = cell.Serve(context.Background(), in, os.Stdout, works)
	}
	if err != nil {
		return 1
	}
	return 0
}

// losesRecords fakes a run of the micro benchmark that loses records. See FakeLoses.
func losesRecords(ctx context.Context, raw json.RawMessage, s *cell.Session) (any, error) {
	var spec micro.Spec
	if err := errors.Join(json.Unmarshal(raw, &spec), s.Report(struct{}{}), s.Await(ctx)); err != nil {
		return nil, err
	}
	if filepath.Base(spec.Dir) == FakeDies {
		os.Exit(2)
	}
	if filepath.Base(spec.Dir) == FakeLoses {
		return nil, fmt.Errorf("fetch: %w: 3 records of 4", cell.ErrVerify)
	}
	return micro.Result{Began: time.Now(), Seconds: 1}, nil
}

// fakePeers is a fake dyno-peers that uses the same fake brokers as the fake dyno.
func fakePeers(how string) int {
	switch how {
	case "versions":
		fmt.Println(`{"nats":"v0.0.0-fake"}`)
		return 0
	case "child":
		work := cell.Load(nil)
		if os.Getenv(FakeEnv) == FakeHangs {
			work = func(context.Context, json.RawMessage, *cell.Session) (any, error) {
				return nil, fmt.Errorf("%w for 10s", cell.ErrSilent)
			}
		}
		return fakeChildOf(map[string]cell.Work{lab.WorkLoad: work})
	}
	return fakeUp(os.Args[2:])
}

// PeersLink returns a symlink through which the test binary acts as dyno-peers.
func PeersLink(t *testing.T) string {
	t.Helper()
	exe, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), fakePeersName)
	if err := os.Symlink(exe, link); err != nil {
		t.Fatal(err)
	}
	return link
}

// fakeUp imitates `dyno up` with an in-memory broker.
func fakeUp(args []string) int {
	way := os.Getenv(FakeEnv)
	if slices.Contains(args, "--help") {
		known := append(benchmark.UpFlags[:len(benchmark.UpFlags):len(benchmark.UpFlags)], "--config")
		if way == FakeOld {
			known = known[:3]
		}
		fmt.Println(strings.Join(known, " "))
		return 0
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	if way == FakeBroken {
		fmt.Fprintln(os.Stderr, "port 21000 is in use by another program")
		return 69
	}
	data, settings := flagValue(args, "--data"), flagValue(args, "--config")
	err := errors.Join(os.MkdirAll(data, 0o755), os.WriteFile(filepath.Join(data, "node"), []byte("data"), 0o600))
	if transport := flagValue(args, "--transport"); err == nil && settings+transport != "" {
		err = checkSettings(settings, transport, filepath.Join(data, FakeHadSettings))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	if way == FakeSilent {
		<-stop
		return 0
	}
	port, _ := strconv.Atoi(flagValue(args, "--kafka-port"))
	nodes, _ := strconv.Atoi(flagValue(args, "--nodes"))
	if err := fakeNodes(way, port, nodes, stop); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 69
	}
	return 0
}

const (
	// FakeHadSettings is the file that a fake broker creates in its data directory if it was given settings.
	FakeHadSettings = "settings"
	// FakeArm holds the node settings that select a deliberately slow produce path. The fakes support no other slow
	// path.
	FakeArm = "experiment:\n  only_to_measure: true\n  batch: timer\n"
)

// checkSettings returns an error unless the settings either equal FakeArm or select gRPC with TLS.
func checkSettings(settings, transport, had string) error {
	text, err := os.ReadFile(settings)
	selectsSecureGRPC := transport == "grpc" && strings.Contains(string(text), "peer_tls")
	if err == nil && string(text) != FakeArm && !selectsSecureGRPC {
		err = fmt.Errorf("unsupported settings %q for transport %q", text, transport)
	}
	return errors.Join(err, os.WriteFile(had, nil, 0o600))
}

// fakeNodes serves the given number of nodes on consecutive ports until it receives a signal on the stop channel.
func fakeNodes(way string, port, nodes int, stop <-chan os.Signal) error {
	ports := make([]int, nodes)
	for i := range ports {
		ports[i] = port + i
	}
	fake, err := kfake.NewCluster(kfake.Ports(ports...), kfake.NumBrokers(nodes))
	if err != nil {
		return err
	}
	defer fake.Close()
	var requests atomic.Int64
	slowDown(fake, way, &requests)
	var list []process.Node
	layout := engine.ClusterStatus{Partitions: []engine.PartitionLayout{{Topic: process.LoadTopic, Leader: 1}}}
	for i := range ports {
		id := ids.NodeID(i + 1)
		layout.Brokers = append(layout.Brokers,
			engine.BrokerStatus{Node: id, Admin: fmt.Sprintf("127.0.0.1:%d", ports[i]+2*process.RaftOffset)})
		layout.Partitions[0].Replicas = append(layout.Partitions[0].Replicas, id)
	}
	for i, p := range ports {
		admin, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", p+2*process.RaftOffset))
		if err != nil {
			return err
		}
		counted := new(atomic.Int64)
		if i == 0 {
			counted = &requests // the first node reports the counters of the whole cluster
		}
		// The admin server runs until the process exits.
		go func() { _ = http.Serve(admin, fakeAdmin(counted, ids.NodeID(i+1), way, &layout)) }()
		list = append(list, process.Node{ID: i + 1, PID: os.Getpid(), Kafka: fmt.Sprintf("127.0.0.1:%d", p),
			Admin: admin.Addr().String()})
	}
	line, err := json.Marshal(map[string]any{"bootstrap": strings.Join(fake.ListenAddrs(), ","), "nodes": list})
	if err != nil {
		return err
	}
	fmt.Printf("%s\n", line)
	<-stop
	return nil
}

// slowDown counts produce requests and delays them long enough that the load generator is never the bottleneck.
func slowDown(cluster *kfake.Cluster, way string, requests *atomic.Int64) {
	const service = 200 * time.Millisecond
	cluster.ControlKey(int16(kmsg.Produce), func(kmsg.Request) (kmsg.Response, error, bool) {
		cluster.KeepControl()
		if requests.Add(1) == 8 && way == FakeDies {
			fmt.Fprintln(os.Stderr, "panic: the fake was told to die")
			os.Exit(2)
		}
		cluster.SleepControl(func() { <-time.After(service) })
		return nil, nil, false
	})
}

// fakeAdmin serves counters that grow with the number of produce requests, and the checksums of one partition.
func fakeAdmin(requests *atomic.Int64, id ids.NodeID, way string, layout *engine.ClusterStatus) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, _ *http.Request) {
		n := requests.Load()
		fmt.Fprintf(w, "%s %d\n%s %d\n%s %d\n%s %d\n", lab.MetricProposals, n, lab.MetricProposed, 4*n, lab.MetricPolls,
			0, lab.MetricMutexWait, n)
		fmt.Fprintf(w,
			"# TYPE %s counter\n%s %d\n%s{part=\"a\"} %d\n%s{part=\"b\"} %d\n%s %d\n%s %d\n%s %d\n%s %d\n%s %d\n",
			lab.MetricSyncs, lab.MetricSyncs, n, lab.MetricWritten, 1000*n, lab.MetricWritten, 100*n,
			lab.MetricSubmitted, 1000*n,
			lab.MetricEntries, 3*n, lab.MetricReused, n, lab.MetricBatches, 2*n, lab.MetricObjects, 3*n)
	})
	mux.HandleFunc("GET /cluster", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(layout)
	})
	mux.HandleFunc("GET /checksum", func(w http.ResponseWriter, _ *http.Request) {
		sum := engine.Checksum{Node: id, Topic: process.LoadTopic, CRC32C: 7}
		if way == FakeApart && id == 3 {
			sum.CRC32C = 8
		}
		_ = json.NewEncoder(w).Encode(sum)
	})
	mux.HandleFunc("/debug/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, r.URL.Path) })
	return mux
}

func flagValue(args []string, name string) string {
	if i := slices.Index(args, name); i >= 0 && i+1 < len(args) {
		return args[i+1]
	}
	return ""
}

// FakeLab returns options for an isolated lab that uses the fake broker. The test fails if any of the lab's processes
// outlives it.
func FakeLab(t *testing.T, way string) lab.Options {
	t.Helper()
	t.Setenv(FakeEnv, way)
	mark := fmt.Sprintf("%s=%s-%d", markEnv, t.Name(), os.Getpid())
	t.Setenv(markEnv, strings.TrimPrefix(mark, markEnv+"="))
	opt := lab.Options{
		Results: filepath.Join(t.TempDir(), "results"), Profiles: filepath.Join(t.TempDir(), "profiles"),
		Child: []string{os.Args[0], "child"}, Out: &strings.Builder{}, Err: &strings.Builder{},
	}
	opt.Lock = fmt.Sprintf("@dyno-lab-test-%s-%d", t.Name(), os.Getpid())
	opt.Quiet = machine.AnyLoad
	opt.Probe = probeOnce
	t.Cleanup(func() {
		if pids := alive(mark); len(pids) > 0 {
			t.Errorf("processes still running after the test: %v", pids)
		}
	})
	return opt
}

// FixedProbes replaces the probe of a lab on the simulated clock, on which every operation would take no time.
func FixedProbes(string) (machine.Probes, error) {
	return machine.Probes{SyncGrowNs: 1e6, SyncFallocateNs: 1e6, SyncWrittenNs: 1e6, LoopbackNs: 1e4, CPULoopNs: 1e5},
		nil
}

// probed holds the speed of the machine after the first successful probe.
var probed atomic.Pointer[machine.Probes]

// probeOnce is like machine.Probe, but all labs of a test binary share one measurement.
func probeOnce(dir string) (machine.Probes, error) {
	if p := probed.Load(); p != nil {
		return *p, nil
	}
	p, err := machine.Probe(dir)
	if err == nil {
		probed.Store(&p)
	}
	return p, err
}

// alive lists the processes, other than the current process, whose environment contains the given marker.
func alive(mark string) []string {
	var found []string
	dirs, _ := filepath.Glob("/proc/[0-9]*")
	for _, dir := range dirs {
		pid := filepath.Base(dir)
		raw, err := os.ReadFile(filepath.Join(dir, "environ"))
		if err == nil && pid != strconv.Itoa(os.Getpid()) && strings.Contains("\x00"+string(raw), "\x00"+mark+"\x00") {
			found = append(found, pid)
		}
	}
	return found
}

// EmptyOrGone fails the test if dir exists and is not empty.
func EmptyOrGone(t *testing.T, dir string) {
	t.Helper()
	left, err := os.ReadDir(dir)
	if err == nil && len(left) > 0 {
		t.Errorf("directory %s is not empty: %v", filepath.Base(dir), left)
	}
}

// script is a fake admin server. It returns the responses for each path in order, and then repeats the last response.
type script struct {
	mu    sync.Mutex
	pages map[string][]string // guarded by mu
	Asked map[string]int      // guarded by mu
}

// scripts maps the admin addresses of a cluster to their scripts. It uses no network, so tests can run with a fake
// clock.
type scripts map[string]*script

func (all scripts) RoundTrip(r *http.Request) (*http.Response, error) {
	s := all[r.URL.Host]
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Asked[r.URL.Path]++
	answers := s.pages[r.URL.Path]
	if len(answers) > 1 {
		s.pages[r.URL.Path] = answers[1:]
	}
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(answers[0]))}, nil
}

// Scripted returns a cluster whose nodes serve the given admin pages. All nodes have the pid of the test.
func Scripted(t *testing.T, pages ...map[string][]string) (*process.Cluster, []*script, *http.Client) {
	t.Helper()
	c := &process.Cluster{Restarted: make([]*proc.Process, len(pages))}
	list := []*script{}
	byAddress := scripts{}
	for i, p := range pages {
		n := process.Node{ID: i + 1, PID: os.Getpid(), Admin: fmt.Sprintf("node-%d", i+1)}
		list = append(list, &script{pages: p, Asked: map[string]int{}})
		c.Nodes, byAddress[n.Admin] = append(c.Nodes, n), list[i]
	}
	return c, list, &http.Client{Transport: byAddress}
}

func StatusPage(commits ...int) string {
	text := ""
	for p, commit := range commits {
		text += fmt.Sprintf(`,{"topic":"bench","partition":%d,"role":"follower","commit":%d}`, p, commit)
	}
	return `{"node":1,"partitions":[` + text[1:] + `]}`
}
