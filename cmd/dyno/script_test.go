package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"dyno/bench"
	"dyno/cmd/internal/clusterctl"
	"dyno/cmd/internal/localcluster"
	"dyno/internal/proc"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/twmb/franz-go/pkg/kgo"
	"go.uber.org/goleak"
	"golang.org/x/sys/unix"
)

// TestMain makes this binary act as dyno for the scripts and for exec.Command("dyno"). It checks for leaked goroutines
// after the tests pass, and in each such dyno process that exits normally.
func TestMain(m *testing.M) {
	testscript.Main(checkedTests{m}, map[string]func(){"dyno": func() { os.Exit(checked(run())) }})
}

// checkedTests is like goleak.VerifyTestMain but does not exit, so that testscript.Main can clean up afterwards.
type checkedTests struct{ m *testing.M }

// Run implements testscript.TestingM. It skips the leak check if a test failed.
func (c checkedTests) Run() int {
	if code := c.m.Run(); code != 0 {
		return code
	}
	return checked(0)
}

// exitLeak is the exit code for leaked goroutines. No command uses it.
const exitLeak = 99

// checked returns exitLeak if goroutines have leaked, and code otherwise.
func checked(code int) int {
	if err := goleak.Find(); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return exitLeak
	}
	return code
}

// long skips a test that takes ten seconds or more, unless `make test-slow` or `make test-long` runs it. `make
// test-slow` selects tests by name, so the name must start with TestLong.
func long(t *testing.T) {
	t.Helper()
	if !strings.HasPrefix(t.Name(), "TestLong") {
		t.Fatal("a long test must be named TestLong..., or make test-slow skips it")
	}
	if os.Getenv("DYNO_LONG") == "" {
		t.Skip("takes ten seconds or more: make test-slow runs it")
	}
}

// TestScripts runs the scripts in testdata/script. It adds these commands to testscript:
//
//	exits CODE dyno ARGS   run dyno and check its exit code; a failure must print exactly one line on stderr
//	ready ADDR [https]     wait until /readyz at ADDR succeeds
//	term                   send SIGTERM to the background commands
//	damage FILE POS        change one byte of a file
//	produce ADDR N         write N numbered records
//	consume ADDR N         read N records and check their values
//	earlier DIR            write the verdict files of an earlier run to DIR
//	none DIR               check that DIR contains no verdict file
//
// $K, $R and $A are the Kafka, Raft and admin ports for a node, and were free when the script started. $P is the port
// of an open listener, and $N is a port that refuses connections. $TOMORROW is tomorrow's date.
func TestScripts(t *testing.T) { runScripts(t, "testdata/script") }

// TestLongScripts runs the scripts that replay a workload or take long for another reason.
func TestLongScripts(t *testing.T) {
	long(t)
	runScripts(t, "testdata/long")
}

func runScripts(t *testing.T, dir string) {
	testscript.Run(t, testscript.Params{
		Dir:                 dir,
		RequireExplicitExec: true,
		Setup: func(env *testscript.Env) error {
			port := freePorts(t)
			taken, err := net.Listen("tcp", "127.0.0.1:0")
			if err != nil {
				return err
			}
			env.Defer(func() { taken.Close() })
			env.Setenv("N", strconv.Itoa(refusing(t)))
			env.Setenv("K", strconv.Itoa(port))
			env.Setenv("R", strconv.Itoa(port+localcluster.RaftPortOffset))
			env.Setenv("A", strconv.Itoa(port+localcluster.AdminPortOffset))
			env.Setenv("TOMORROW", time.Now().UTC().AddDate(0, 0, 1).Format(time.DateOnly))
			env.Setenv("P", strconv.Itoa(taken.Addr().(*net.TCPAddr).Port))
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"exits": cmdExits, "ready": cmdReady, "term": cmdTerm, "damage": cmdDamage, "produce": cmdProduce,
			"consume": cmdConsume,
			"earlier": cmdEarlier, "none": cmdNone,
		},
	})
}

func cmdExits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARGS")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	err = ts.Exec(args[1], args[2:]...)
	got := 0
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) {
		got = exit.ExitCode()
	} else {
		ts.Check(err)
	}
	if got != want {
		ts.Fatalf("exit code %d, want %d", got, want)
	}
	if said := ts.ReadFile("stderr"); want > 0 &&
		(!strings.HasPrefix(said, "dyno: ") || strings.Count(said, "\n") != 1) {
		ts.Fatalf("want one line that starts with \"dyno: \", got:\n%s", said)
	}
}

func cmdReady(ts *testscript.TestScript, _ bool, args []string) {
	c := &clusterctl.Client{Admin: args[0]}
	if len(args) > 1 {
		c.TLS = &tls.Config{InsecureSkipVerify: true} // The node may not have written its CA yet.
	}
	ts.Check(pollReady(context.Background(), c, 30*time.Second))
}

func cmdTerm(ts *testscript.TestScript, _ bool, _ []string) {
	for _, c := range ts.BackgroundCmds() {
		ts.Check(c.Process.Signal(syscall.SIGTERM))
	}
}

// cmdDamage changes one byte of the first file that matches a pattern.
func cmdDamage(ts *testscript.TestScript, _ bool, args []string) {
	pos, err := strconv.ParseInt(args[1], 10, 64)
	ts.Check(err)
	files, err := filepath.Glob(ts.MkAbs(args[0]))
	ts.Check(err)
	if len(files) == 0 {
		ts.Fatalf("no file is named %s", args[0])
	}
	f, err := os.OpenFile(files[0], os.O_RDWR, 0)
	ts.Check(err)
	defer f.Close()
	var b [1]byte
	_, err = f.ReadAt(b[:], pos)
	ts.Check(err)
	b[0] ^= 0x40
	_, err = f.WriteAt(b[:], pos)
	ts.Check(err)
}

var verdictFiles = []string{bench.VerdictFile, bench.SummaryFile, bench.JUnitFile}

func cmdEarlier(ts *testscript.TestScript, _ bool, dirs []string) {
	for _, dir := range dirs {
		ts.Check(os.MkdirAll(ts.MkAbs(dir), 0o755))
		for _, name := range verdictFiles {
			ts.Check(os.WriteFile(filepath.Join(ts.MkAbs(dir), name), []byte("of an earlier run\n"), 0o644))
		}
	}
}

func cmdNone(ts *testscript.TestScript, _ bool, dirs []string) {
	for _, dir := range dirs {
		for _, name := range verdictFiles {
			if _, err := os.Stat(filepath.Join(ts.MkAbs(dir), name)); !errors.Is(err, os.ErrNotExist) {
				ts.Fatalf("%s/%s exists: %v", dir, name, err)
			}
		}
	}
}

// pollReady polls /readyz until it succeeds.
func pollReady(ctx context.Context, c *clusterctl.Client, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for {
		_, err := c.Request(ctx, http.MethodGet, "/readyz", nil)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready after %v: %w", c.Admin, limit, err)
		case <-tick.C:
		}
	}
}

func scriptClient(ts *testscript.TestScript, args []string) (*kgo.Client, int) {
	n, err := strconv.Atoi(args[1])
	ts.Check(err)
	cl, err := kgo.NewClient(kgo.SeedBrokers(args[0]), kgo.DefaultProduceTopic("script"), kgo.ConsumeTopics("script"),
		kgo.AllowAutoTopicCreation(), kgo.RecordDeliveryTimeout(20*time.Second))
	ts.Check(err)
	return cl, n
}

func cmdProduce(ts *testscript.TestScript, _ bool, args []string) {
	cl, n := scriptClient(ts, args)
	defer cl.Close()
	for i := range n {
		ts.Check(cl.ProduceSync(context.Background(), kgo.StringRecord(strconv.Itoa(i))).FirstErr())
	}
}

func cmdConsume(ts *testscript.TestScript, _ bool, args []string) {
	cl, n := scriptClient(ts, args)
	defer cl.Close()
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	for i := 0; i < n; {
		fetches := cl.PollFetches(ctx)
		ts.Check(fetches.Err())
		for _, r := range fetches.Records() {
			if string(r.Value) != strconv.Itoa(i) {
				ts.Fatalf("record %d is %q", i, r.Value)
			}
			i++
		}
	}
}

// freePorts reserves a Kafka port, with the Raft and admin ports that `dyno up` assigns to it, until the test ends.
func freePorts(t *testing.T) int {
	port, release, err := proc.ReservePorts(11_000, 1) // the lab begins at 21,000
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(release)
	return port
}

// refusing binds a port without listening on it. Connections to the port are refused, and no other process can take it.
func refusing(t *testing.T) int {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	return bound.(*unix.SockaddrInet4).Port
}
