// Command clients runs Kafka clients, and the test suites of Kafka clients, against clusters of dyno:
//
//	clients DYNO DIR [NAME...]
//
// DYNO is the program, and DIR keeps what the clients need. A NAME is that of a client or of a check; without names,
// all of them run. The command prints tables of what worked, and says what it left out and why. It fails if a client
// that is installed fails.
//
// The name of a client runs that client on one node and on three, and restarts the nodes under it, all at once and
// one after the other. Each client is a small program (type client), so what is expected of all clients is written
// once (type session).
//
// The checks (type check) are the clients' own test suites (suite.go), every call of two admin clients (admin.go), and
// consumers that commit while nodes restart or while their group changes its protocol (commits.go). The file
// skipped.txt names each test and each admin call that does not run, with the reason. SUITE/TEST runs one test.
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
	return errors.Join(err, runChecks(ctx, os.Stdout, dyno, dir, checks, len(names) > 0))
}

// runClients takes the clients of these names, or all clients, through their sessions and a rolling restart.
func runClients(ctx context.Context, dyno, dir string, names []string) error {
	there, leftOut, err := find(ctx, dir, names)
	if err != nil {
		return err
	}
	failed := 0
	for _, nodes := range []int{1, 3} {
		sessions, err := runOn(ctx, dyno, filepath.Join(dir, "cluster"), nodes, there)
		if err != nil {
			return fmt.Errorf("%d nodes: %w", nodes, err)
		}
		failed += report(os.Stdout, nodes, sessions)
	}
	waited, err := roll(ctx, os.Stdout, dyno, filepath.Join(dir, "cluster"), there)
	if err != nil {
		return fmt.Errorf("restarts: %w", err)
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

// find gives the clients of these names, or all, that are there or can be installed into dir, and what is left out.
func find(ctx context.Context, dir string, names []string) (there []*client, leftOut []string, err error) {
	if err := errors.Join(os.MkdirAll(dir, 0o755), unpack(dir)); err != nil {
		return nil, nil, err
	}
	all, err := known(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if !slices.ContainsFunc(all, func(c *client) bool { return c.name == name }) {
			return nil, nil, fmt.Errorf("no client is called %q: %s", name, list(all))
		}
	}
	for _, c := range all {
		if len(names) > 0 && !slices.Contains(names, c.name) {
			continue
		}
		if err := c.prepare(ctx, dir); err != nil {
			leftOut = append(leftOut, fmt.Sprintf("%s: %v", c.name, err))
			continue
		}
		there = append(there, c)
		if c.noConsumer != "" {
			leftOut = append(leftOut, fmt.Sprintf("%s with group.protocol=consumer: %s", c.name, c.noConsumer))
		}
		if c.noAdmin {
			leftOut = append(leftOut, c.name+", admin: it has none")
		}
	}
	if len(there) == 0 {
		return nil, nil, fmt.Errorf("no client is there: %s", strings.Join(leftOut, "; "))
	}
	return there, leftOut, nil
}

func list(all []*client) string {
	var names []string
	for _, c := range all {
		names = append(names, c.name)
	}
	return strings.Join(names, ", ")
}

// runOn takes all clients at once through all steps, on a new cluster in dir.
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
	if err := c.up.term(); err != nil {
		return nil, err
	}
	if err := c.start(ctx); err != nil {
		return nil, err
	}
	together(sessions, steps[first:])
	return sessions, c.up.term()
}

func together(sessions []*session, steps []step) {
	var wg sync.WaitGroup
	for _, s := range sessions {
		wg.Go(func() { s.take(steps) })
	}
	wg.Wait()
}

// report prints a table, and below it why a client failed. It gives how many did.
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
			case errors.Is(err, errNone), errors.Is(err, errNotReached):
				cell = "-"
			default:
				why = append(why, fmt.Sprintf("%s, %s, %s: %v\n", s.client.version, s.protocol, steps[i].name, err))
			}
			fmt.Fprint(table, "\t", cell)
		}
	}
	fmt.Fprintln(table)
	_ = table.Flush() // like that of every print: nobody reads it then
	fmt.Fprintln(out, strings.Join(why, ""))
	return len(why)
}
