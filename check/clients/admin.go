package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

// adminCheck returns a check that tests every call of a client's admin API, on a one-node and a three-node cluster. The
// client's adminCalls program receives the brokers and the number of nodes, and prints these lines:
//
//	call NAME          for each public method of the admin API, found by reflection
//	ok NAME            the assertions on the results of the call hold
//	refused NAME       the call needs a feature that dyno lacks, and fails with the matching error
//	fail NAME MESSAGE  an assertion does not hold
//
// A call may have several verdicts, one for each state of the cluster in which it is checked.
func adminCheck(clientName string) check {
	name := clientName + "-admin"
	return check{name, func(ctx context.Context, dyno, dir string) (tally, error) {
		skips, err := parseSkipList(skippedText, name)
		if err != nil {
			return tally{}, err
		}
		clients, _, err := find(ctx, dir, []string{clientName})
		if err != nil {
			return tally{}, fmt.Errorf("%w: %w", errLeftOut, err)
		}
		outputs := map[int]string{}
		for _, nodes := range []int{1, 3} {
			log.Printf("  nodes: %d", nodes)
			if outputs[nodes], err = runAdminCalls(ctx, dyno, filepath.Join(dir, name), clients[0], nodes); err != nil {
				break
			}
		}
		result := judgeAdminCalls(outputs, skips)
		result.Subject = clients[0].version
		return result, err
	}}
}

func runAdminCalls(ctx context.Context, dyno, dir string, cl *client, nodes int) (string, error) {
	c, err := newCluster(ctx, dyno, dir, nodes, auditACLs)
	if err != nil {
		return "", err
	}
	callsCtx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	text, err := output(callsCtx, slices.Concat(cl.adminCalls, []string{c.brokers, strconv.Itoa(nodes)})...)
	return text, errors.Join(err, c.stop())
}

// judgeAdminCalls evaluates the outputs of the adminCalls program, which are keyed by the number of nodes. Each call of
// the admin API must either pass on all clusters or be listed in skipped.txt. Each name listed there must be a method
// of the admin API.
func judgeAdminCalls(outputs map[int]string, skips skipList) (result tally) {
	calls, failed := map[string]bool{}, map[string]bool{}
	passedOn := map[string]map[int]bool{}
	for _, nodes := range slices.Sorted(maps.Keys(outputs)) {
		for line := range strings.Lines(outputs[nodes]) {
			verdict, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
			name, message, _ := strings.Cut(rest, " ")
			switch verdict {
			case "call":
				calls[name] = true
			case "ok":
				if passedOn[name] == nil {
					passedOn[name] = map[int]bool{}
				}
				passedOn[name][nodes] = true
			case "refused": // counts as not tested, so skipped.txt must list the call
			default:
				failed[name] = true
				result.failf("%s (nodes: %d): %s", name, nodes, message)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(calls)) {
		switch {
		case failed[name]:
		case skips[name] != "" && len(passedOn[name]) > 0:
			result.failf("%s passes, but skipped.txt lists it", name)
		case skips[name] != "":
			result.skip(skips[name])
		case len(passedOn[name]) == len(outputs):
			result.Passed++
		default:
			result.failf("%s was not checked on every cluster, and skipped.txt does not list it", name)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(skips)) {
		if !calls[name] {
			result.failf("skipped.txt lists %s, but the client has no such call", name)
		}
	}
	return result
}
