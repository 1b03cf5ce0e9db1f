// Command clients runs Kafka clients, and the test suites of Kafka clients, against clusters of dyno:
//
//	clients DYNO DIR [NAME...]
//
// DYNO is the dyno binary, and DIR holds the clients' dependencies. Each NAME selects a client or a check; without
// names, all of them run. The command prints tables of the results, and lists what it left out and why. It fails if any
// installed client fails.
//
// A selected client runs against a one-node and a three-node cluster. The nodes are restarted while the client runs,
// both all at once and one at a time. Each client is a small program with a common interface (type client), so the
// expectations for all clients are written only once (type session).
//
// The clients are java, confluent-kafka, franz-go, kafka-python and kcat. The checks (type check) are:
//
//   - quick-start runs these clients, sarama and kafka-go on three nodes with default settings (quickstart.go).
//   - franz-go-tests, sarama-tests, kafka-go-tests and kafka-go-0.4.47-tests run the clients' own suites (suite.go).
//   - java-admin and confluent-kafka-admin make every admin call that dyno supports (admin.go).
//   - rolling-commits lets Java and librdkafka consumers commit during a rolling restart, with both group protocols.
//     migration switches a running group to the consumer protocol and back (commits.go).
//   - security runs Kafka's tools and the clients against a secure cluster. It covers PLAIN, SCRAM, certificates, wrong
//     passwords, forbidden topics, the renewal of sessions, and a quota (security.go).
//
// The file skipped.txt names each test and each admin call that does not run, with the reason. A NAME of the form
// SUITE/TEST[,TEST...] runs single tests.
//
// The check word-count runs only if it is named. It kills nodes and the instances of an exactly-once Kafka Streams
// application for ten minutes, and then compares the counts (wordcount.go). The NAME word-count/90s sets the duration.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"text/tabwriter"
)

func main() {
	log.SetFlags(0)
	args, ctx := os.Args[1:], context.Background()
	var err error
	switch {
	case len(args) > 1 && args[0] == "franz-go":
		err = franz(ctx, args[1], args[2:], os.Stdin, os.Stdout)
	case len(args) == 4 && args[0] == isolatedCommand:
		err = runIsolated(ctx, args[1], args[2], args[3])
	case len(args) > 0 && args[0] == composeCommand:
		err = compose(args[1:], os.Stdout)
	case len(args) > 1:
		err = run(ctx, args[0], args[1], args[2:])
	default:
		err = errors.New("usage: clients DYNO DIR [NAME...]")
	}
	if err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dyno, dir string, names []string) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	if dyno, err = exec.LookPath(dyno); err != nil {
		return err
	}
	if dyno, err = filepath.Abs(dyno); err != nil {
		return err
	}
	clientNames, checks, err := choose(dir, names)
	if err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(dir, 0o755), unpack(dir)); err != nil {
		return err
	}
	if len(names) == 0 || len(clientNames) > 0 {
		err = runClients(ctx, dyno, dir, clientNames)
	}
	return errors.Join(err, runChecks(ctx, os.Stdout, dyno, dir, checks, len(names) > 0 || allRequired()))
}

// allRequired reports whether a client or a check that cannot be installed is a failure. Nobody reads the notes of a
// nightly run that has passed.
func allRequired() bool { return os.Getenv("DYNO_CLIENTS") == "required" }

// runClients tests the named clients, or all clients if there are no names. Each client runs the usual test steps (see
// type session), and then produces during a rolling restart.
func runClients(ctx context.Context, dyno, dir string, names []string) error {
	available, leftOut, err := find(ctx, dir, names)
	if err != nil {
		return err
	}
	failed := 0
	for _, nodes := range []int{1, 3} {
		sessions, err := runOn(ctx, dyno, filepath.Join(dir, "cluster"), nodes, available)
		if err != nil {
			return fmt.Errorf("failed to run clients on %d nodes: %w", nodes, err)
		}
		failed += report(os.Stdout, nodes, sessions)
	}
	waited, err := roll(ctx, os.Stdout, dyno, filepath.Join(dir, "cluster"), available)
	if err != nil {
		return fmt.Errorf("rolling restart: %w", err)
	}
	failed += waited
	for _, what := range leftOut {
		fmt.Fprintln(os.Stdout, "left out:", what)
	}
	if failed > 0 {
		return fmt.Errorf("%d clients failed", failed)
	}
	return nil
}

// find returns the clients that are installed or can be installed into dir. If names are given, it considers only those
// clients. The result leftOut describes the clients and features that cannot be tested.
func find(ctx context.Context, dir string, names []string) (available []*client, leftOut []string, err error) {
	if err := errors.Join(os.MkdirAll(dir, 0o755), unpack(dir)); err != nil {
		return nil, nil, err
	}
	all, err := knownClients(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(c *client) bool { return c.name == name }) {
			return nil, nil, fmt.Errorf("unknown client %q; valid names are %s", name, list(all))
		}
	}
	for _, c := range all {
		if len(names) > 0 && !slices.Contains(names, c.name) {
			continue
		}
		if err := c.prepare(ctx, dir); err != nil && allRequired() {
			return nil, nil, fmt.Errorf("prepare %s: %w", c.name, err)
		} else if err != nil {
			leftOut = append(leftOut, fmt.Sprintf("%s: %v", c.name, err))
			continue
		}
		available = append(available, c)
		if c.noConsumer != "" {
			leftOut = append(leftOut, fmt.Sprintf("%s with group.protocol=consumer: %s", c.name, c.noConsumer))
		}
		if c.noAdmin {
			leftOut = append(leftOut, c.name+", admin: not supported by the client")
		}
	}
	if len(available) == 0 {
		return nil, nil, fmt.Errorf("no client is available: %s", strings.Join(leftOut, "; "))
	}
	return available, leftOut, nil
}

func list(all []*client) string {
	var names []string
	for _, c := range all {
		names = append(names, c.name)
	}
	return strings.Join(names, ", ")
}

// runOn runs all test steps for all clients concurrently, on a new cluster in dir.
func runOn(ctx context.Context, dyno, dir string, nodes int, clients []*client) ([]*session, error) {
	c, err := newCluster(ctx, dyno, dir, nodes)
	if err != nil {
		return nil, err
	}
	var sessions []*session
	for _, protocol := range []string{classic, consumer} {
		for _, cl := range clients {
			if protocol == classic || cl.noConsumer == "" {
				sessions = append(sessions, newSession(ctx, cl, protocol, c, nodes))
			}
		}
	}
	first := slices.IndexFunc(steps, func(s step) bool { return s.name == afterRestart })
	together(sessions, steps[:first])
	if err := c.stop(); err != nil {
		return nil, err
	}
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	together(sessions, steps[first:])
	return sessions, c.stop()
}

func together(sessions []*session, steps []step) {
	var wg sync.WaitGroup
	for _, s := range sessions {
		wg.Go(func() { s.take(steps) })
	}
	wg.Wait()
}

// report prints a table of the results, followed by the reason for each failure. It returns the number of failures.
func report(out io.Writer, nodes int, sessions []*session) int {
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "nodes: %d\tprotocol", nodes)
	for _, s := range steps {
		fmt.Fprint(table, "\t", s.name)
	}
	var why []string
	for _, s := range sessions {
		fmt.Fprintf(table, "\n%s\t%s", s.client.version, s.protocol)
		for i, err := range s.results {
			cell := "FAIL"
			switch {
			case err == nil:
				cell = "ok"
			case errors.Is(err, errUnsupported), errors.Is(err, errNotReached):
				cell = "-"
			default:
				why = append(why, fmt.Sprintf("%s, %s, %s: %v\n", s.client.version, s.protocol, steps[i].name, err))
			}
			fmt.Fprint(table, "\t", cell)
		}
	}
	fmt.Fprintln(table)
	_ = table.Flush() // a write error is ignored, because there is nowhere to report it
	fmt.Fprintln(out, strings.Join(why, ""))
	return len(why)
}
