package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// suite is the test suite of a Go client. The suite is fetched as a module and compiled without changes.
//
// The suites have fixed addresses such as localhost:9092, and they create and delete topics there. A suite and its
// cluster therefore run in a network namespace of their own, from which no other server can be reached.
type suite struct {
	name        string
	module      string
	version     string
	packages    []string // directories in the module whose tests use a broker
	tags        string   // build tags
	nodes       int
	settings    string              // broker settings for all nodes; they mirror the suite's own Kafka setup
	nodeConfig  func(id int) string // returns extra configuration lines for a node; may be nil
	users       []kadm.UpsertSCRAM  // credentials that the tests log in with
	env         []string
	preludes    map[string]string // maps a top-level test to a test that must run before it in the same process
	concurrency int               // number of top-level tests that run at the same time
	toxiproxy   bool              // the tests reach the nodes through Toxiproxy, and stop them with docker compose
}

// suitePort is the Kafka port of the first node in a suite's network namespace.
const suitePort = 9092

var suites = []*suite{
	{
		name: "franz-go-tests", module: "github.com/twmb/franz-go", version: franzVersion(),
		packages: []string{"pkg/kgo"}, nodes: 3, settings: defaultSettings, concurrency: 4,
		env: []string{"KGO_SEEDS=127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094", "KGO_TEST_RECORDS=50000",
			"KGO_TEST_SCRAM_SEEDS=127.0.0.1:9401", "KGO_TEST_SCRAM=app:secret"},
		nodeConfig: func(id int) string { return saslListener(9400 + id) },
		users:      []kadm.UpsertSCRAM{{User: "app", Mechanism: kadm.ScramSha256, Password: "secret"}},
		// TestGroupSimple skips its KIP-848 subtest unless an earlier test has asked the broker for its versions.
		preludes: map[string]string{"TestGroupSimple": "TestClient_ProduceLargeMessages"},
	},
	{
		name: "sarama-tests", module: "github.com/IBM/sarama", version: "v1.63.0",
		packages: []string{"."}, tags: "functional", nodes: 5, concurrency: 1, toxiproxy: true,
		settings: "broker: {auto.create.topics.enable: false, group.initial.rebalance.delay.ms: 0}\n",
		nodeConfig: func(id int) string {
			return fmt.Sprintf("rack: \"%d\"\nadvertised_kafka: localhost:%d\n", id, proxyPort(id))
		},
		env: []string{"TOXIPROXY_ADDR=http://" + toxiproxyAddress, "KAFKA_VERSION=4.1.2"},
	},
	kafkaGoSuite("kafka-go-tests", "v0.4.51"),
	kafkaGoSuite("kafka-go-0.4.47-tests", "v0.4.47"),
}

// kafkaGoSuite returns the suite for one version of kafka-go. The suite uses a single node, because its tests expect
// every leader and coordinator at localhost:9092.
func kafkaGoSuite(name, version string) *suite {
	return &suite{
		name: name, module: "github.com/segmentio/kafka-go", version: version,
		packages: []string{".", "compress", "sasl", "topics"}, nodes: 1, concurrency: 4,
		settings:   "broker: {message.max.bytes: 33554432, group.initial.rebalance.delay.ms: 0}\n" + auditACLs,
		nodeConfig: func(int) string { return "advertised_kafka: localhost:9092\n" + saslListener(9093) },
		env:        []string{"KAFKA_VERSION=4.1.2"},
		users: []kadm.UpsertSCRAM{
			{User: "adminplain", Mechanism: kadm.ScramSha256, Password: "admin-secret"},
			{User: "adminscram", Mechanism: kadm.ScramSha256, Password: "admin-secret-256"},
			{User: "adminscram", Mechanism: kadm.ScramSha512, Password: "admin-secret-512"},
			{User: "adminscram256", Mechanism: kadm.ScramSha256, Password: "admin-secret-256"},
			{User: "adminscram512", Mechanism: kadm.ScramSha512, Password: "admin-secret-512"},
		},
	}
}

func saslListener(port int) string {
	return fmt.Sprintf("listeners: [{name: sasl, protocol: SASL_PLAINTEXT, listen: 'localhost:%d'}]\n", port)
}

// findSuite looks up a selection of the form SUITE or SUITE/TEST. It returns a nil suite if no suite has that name.
func findSuite(selection string) (s *suite, test string) {
	name, test, _ := strings.Cut(selection, "/")
	for _, s := range suites {
		if s.name == name {
			return s, test
		}
	}
	return nil, ""
}

// check returns the check that compiles the suite and runs the selected tests, given as SUITE or SUITE/TEST.
func (s *suite) check(selection string) check {
	return check{selection, func(ctx context.Context, dyno, dir string) (tally, error) {
		dir = filepath.Join(dir, s.name)
		if err := s.build(ctx, dir); err != nil {
			return tally{}, err
		}
		result, err := isolate(ctx, selection, dyno, dir)
		result.Subject = filepath.Base(s.module) + " " + s.version
		return result, err
	}}
}

// build compiles one test program for each package into dir, and links dir/source to the module's files.
func (s *suite) build(ctx context.Context, dir string) error {
	log.Printf("  compiling the tests of %s %s", s.module, s.version)
	source, err := fetchModule(ctx, dir, s.module, s.version)
	if err != nil {
		return err
	}
	for _, pkg := range s.packages {
		_, err := goCommand(ctx, source, "test", "-c", "-vet=off", "-mod=mod", "-modfile", filepath.Join(dir, "go.mod"),
			"-tags", s.tags, "-o", testProgram(dir, pkg), "./"+pkg)
		if err != nil {
			return err
		}
	}
	if s.toxiproxy {
		if err := buildToxiproxy(ctx, dir); err != nil {
			return err
		}
	}
	link := filepath.Join(dir, "source")
	return errors.Join(os.RemoveAll(link), os.Symlink(source, link))
}

func testProgram(dir, pkg string) string {
	return filepath.Join(dir, filepath.Base(filepath.Join("root", pkg))+".test")
}

// fetchModule downloads a module and returns its directory in the module cache. That directory is read-only, so the
// module's go.mod and go.sum are copied to dir, where the go command can add missing entries.
func fetchModule(ctx context.Context, dir, module, version string) (string, error) {
	// Without its own go.mod in dir, the download would change the go.sum of any module that encloses dir.
	modFile := filepath.Join(dir, "go.mod")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(modFile, []byte("module fetch\n"), 0o644)); err != nil {
		return "", err
	}
	answer, err := goCommand(ctx, dir, "mod", "download", "-json", module+"@"+version)
	var download struct{ Dir, Error string }
	if jsonErr := json.Unmarshal([]byte(answer), &download); jsonErr != nil {
		return "", errors.Join(err, jsonErr)
	}
	if download.Dir == "" {
		return "", fmt.Errorf("%w: download %s: %s", errLeftOut, module, download.Error)
	}
	for _, name := range []string{"go.mod", "go.sum"} {
		text, err := os.ReadFile(filepath.Join(download.Dir, name))
		if err != nil {
			return "", err
		}
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o644); err != nil {
			return "", err
		}
	}
	return download.Dir, nil
}

func goCommand(ctx context.Context, dir string, args ...string) (string, error) {
	return output(ctx, append([]string{"env", "GOWORK=off", "go", "-C", dir}, args...)...)
}

// isolatedCommand is the first argument with which this executable re-executes itself in a new network namespace.
const isolatedCommand = "isolated-suite"

// isolate calls runIsolated in a new network namespace. It also creates a user namespace, so that no privileges are
// needed.
func isolate(ctx context.Context, selection, dyno, dir string) (result tally, err error) {
	self, err := os.Executable()
	if err != nil {
		return result, err
	}
	var answer strings.Builder
	cmd := exec.CommandContext(ctx, self, isolatedCommand, selection, dyno, dir)
	cmd.Stdout, cmd.Stderr = &answer, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Pdeathsig:   syscall.SIGTERM,
		Cloneflags:  syscall.CLONE_NEWUSER | syscall.CLONE_NEWNET,
		UidMappings: []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}},
		GidMappings: []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}},
	}
	if err := cmd.Start(); err != nil {
		return result, fmt.Errorf("%w: failed to create a network namespace: %w", errLeftOut, err)
	}
	err = cmd.Wait()
	if answer.String() == noLoopback {
		return result, fmt.Errorf("%w: this user is not permitted to configure a network namespace", errLeftOut)
	}
	if err != nil {
		return result, fmt.Errorf("failed to run the suite in its network namespace: %w", err)
	}
	err = json.Unmarshal([]byte(answer.String()), &result)
	return result, err
}

// noLoopback is the output of runIsolated on a system that creates user namespaces but gives them no capabilities.
const noLoopback = "no loopback interface"

// runIsolated starts the cluster of a compiled suite, runs the selected tests and prints their result counts as JSON.
func runIsolated(ctx context.Context, selection, dyno, dir string) error {
	s, only := findSuite(selection)
	if s == nil {
		return fmt.Errorf("unknown suite %q", selection)
	}
	skips, err := parseSkipList(skippedText, s.name)
	if err != nil {
		return err
	}
	if err := enableLoopback(); err != nil {
		fmt.Fprint(os.Stdout, noLoopback)
		return fmt.Errorf("failed to enable the loopback interface: %w", err)
	}
	c, err := newClusterAt(ctx, dyno, filepath.Join(dir, "cluster"), s.nodes, suitePort, s.settings)
	if err != nil {
		return err
	}
	if err := c.separate(ctx, dyno, s.nodeConfig); err != nil {
		return err
	}
	runner := &testRunner{suite: s, dir: dir, skips: skips, env: append(os.Environ(), s.env...)}
	stop := c.stopNodes
	if s.toxiproxy {
		environment, err := startComposeEnvironment(ctx, dyno, dir, c)
		if err != nil {
			return err
		}
		runner.env, stop = append(runner.env, environment.pathVariable), environment.stop
	}
	var result tally
	if err = prepareCluster(ctx, c, s.users); err == nil {
		result, err = runner.run(ctx, only)
	}
	if err := errors.Join(err, stop()); err != nil {
		result.failf("%v", err)
	}
	return json.NewEncoder(os.Stdout).Encode(result)
}

// prepareCluster creates the users, makes the cluster create __consumer_offsets, and waits until the group coordinators
// respond. The wait is needed because some tests do not retry COORDINATOR_LOAD_IN_PROGRESS, although even a new Apache
// Kafka cluster returns that error.
func prepareCluster(ctx context.Context, c *cluster, users []kadm.UpsertSCRAM) error {
	cl, err := kgo.NewClient(seeds(c.brokers))
	if err != nil {
		return err
	}
	defer cl.Close()
	for _, u := range users { // A request may name a user only once.
		u.Iterations = 4096
		altered, err := kadm.NewClient(cl).AlterUserSCRAMs(ctx, nil, []kadm.UpsertSCRAM{u})
		if err := errors.Join(err, altered.Error()); err != nil {
			return fmt.Errorf("failed to create user %s: %w", u.User, err)
		}
	}
	groups := make([]string, 500) // on average, ten groups for each partition of __consumer_offsets
	for i := range groups {
		groups[i] = fmt.Sprint("absent-", i)
	}
	if err := kadm.NewClient(cl).FetchManyOffsets(ctx, groups...).Error(); err != nil {
		return fmt.Errorf("failed to load the group coordinators: %w", err)
	}
	return nil
}

// enableLoopback brings up the loopback interface, which is down in a new network namespace.
func enableLoopback() error {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	request, err := unix.NewIfreq("lo")
	if err == nil {
		request.SetUint16(unix.IFF_UP | unix.IFF_LOOPBACK | unix.IFF_RUNNING)
		err = unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request)
	}
	return errors.Join(err, unix.Close(socket))
}
