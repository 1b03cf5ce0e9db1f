package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"
)

// check is a named group of tests. It has one row in the summary table.
type check struct {
	name string
	run  func(ctx context.Context, dyno, dir string) (tally, error)
}

// tally is the summary of the passed, skipped and failed tests in one group of tests (a check).
type tally struct {
	Subject  string         // the client and its version
	Passed   int            // number of tests, calls or scenarios
	Skipped  map[string]int // number of skipped tests for each missing feature named in skipped.txt
	Failures []string
}

func (t *tally) skip(feature string) {
	if t.Skipped == nil {
		t.Skipped = map[string]int{}
	}
	t.Skipped[feature]++
}

func (t *tally) failf(format string, args ...any) {
	t.Failures = append(t.Failures, fmt.Sprintf(format, args...))
}

// skippedByFeature returns a text such as "3 (ACLs 1, transactions 2)".
func (t *tally) skippedByFeature() string {
	total := 0
	var parts []string
	for _, feature := range slices.Sorted(maps.Keys(t.Skipped)) {
		total += t.Skipped[feature]
		parts = append(parts, fmt.Sprint(feature, " ", t.Skipped[feature]))
	}
	if total == 0 {
		return "0"
	}
	return fmt.Sprintf("%d (%s)", total, strings.Join(parts, ", "))
}

// errLeftOut marks a check that cannot run on this machine. Such a check is reported, but it does not fail the run
// unless all checks are unable to run.
var errLeftOut = errors.New("left out")

// allChecks returns the checks in the order in which they run.
func allChecks() []check {
	checks := []check{
		{"quick-start", quickStart},
		adminCheck("java"),
		adminCheck("confluent-kafka"),
		{"rolling-commits", rollingCommits},
		{"migration", migration},
		{"security", security},
	}
	for _, s := range suites {
		checks = append(checks, s.check(s.name))
	}
	return checks
}

// choose splits the names on the command line into client names and checks. If there are no names, it returns all
// checks.
func choose(dir string, names []string) (clientNames []string, checks []check, err error) {
	all := allChecks()
	if len(names) == 0 {
		return nil, all, nil
	}
	clients, err := knownClients(dir)
	if err != nil {
		return nil, nil, err
	}
	for _, name := range names {
		if i := slices.IndexFunc(all, func(c check) bool { return c.name == name }); i >= 0 {
			checks = append(checks, all[i])
		} else if s, _ := findSuite(name); s != nil {
			checks = append(checks, s.check(name))
		} else if base, _, _ := strings.Cut(name, "/"); base == wordCountName {
			checks = append(checks, wordCountCheck(name))
		} else if slices.ContainsFunc(clients, func(c *client) bool { return c.name == name }) {
			clientNames = append(clientNames, name)
		} else {
			valid := list(clients) + ", " + wordCountName
			for _, c := range all {
				valid += ", " + c.name
			}
			return nil, nil, fmt.Errorf("unknown client or check %q; valid names are %s", name, valid)
		}
	}
	return clientNames, checks, nil
}

// removeNodeData deletes the data directories of the clusters that have ended, and keeps their logs. Together they
// would take 8 GB, which nearly fills the disk of a CI runner. A directory that remains only costs space.
func removeNodeData(dir string) {
	for _, pattern := range []string{"*/cluster/node-*/data", "*/*/cluster/node-*/data"} {
		found, _ := fs.Glob(os.DirFS(dir), pattern)
		for _, name := range found {
			_ = os.RemoveAll(filepath.Join(dir, name))
		}
	}
}

// runChecks runs the checks one after the other, and prints the summary table and the failures. A check that cannot run
// on this machine is skipped, or counts as failed if it is required.
func runChecks(ctx context.Context, out io.Writer, dyno, dir string, checks []check, required bool) error {
	if len(checks) == 0 {
		return nil
	}
	table := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "\ncheck\tclient\ttime\tpassed\tfailed\tskipped")
	var notes, failed []string
	ran := 0
	for i, c := range checks {
		log.Printf("check %d of %d: %s", i+1, len(checks), c.name)
		began := time.Now()
		result, err := c.run(ctx, dyno, dir)
		if errors.Is(err, errLeftOut) && !required {
			notes = append(notes, fmt.Sprintf("%s: %v\n", c.name, err))
			continue
		}
		ran++
		if err != nil {
			result.failf("%v", err)
		}
		fmt.Fprintf(table, "%s\t%s\t%v\t%d\t%d\t%s\n", c.name, result.Subject, time.Since(began).Round(time.Second),
			result.Passed, len(result.Failures), result.skippedByFeature())
		for _, failure := range result.Failures {
			notes = append(notes, fmt.Sprintf("FAIL %s: %s\n", c.name, failure))
		}
		if len(result.Failures) > 0 {
			failed = append(failed, c.name)
		}
		if len(failed) == 0 {
			removeNodeData(dir)
		}
	}
	err := table.Flush()
	fmt.Fprint(out, strings.Join(notes, ""))
	switch {
	case len(failed) > 0:
		return fmt.Errorf("checks failed: %s", strings.Join(failed, ", "))
	case ran == 0:
		return errors.New("no check can run on this machine")
	}
	return err
}
