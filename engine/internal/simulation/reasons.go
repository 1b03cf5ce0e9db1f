package simulation

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
)

// This file compares the three places in which a node says why it waits: its log, /readyz and its status.

// newClusterNote separates the logs of a run's clusters in the trace.
const newClusterNote = "a new cluster begins"

// hasLogged reports whether a process of the current cluster has logged the text on the given machine.
func (t *trace) hasLogged(machine int, text string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	attribute := fmt.Sprintf(" machine=%d ", machine)
	for _, line := range slices.Backward(t.lines) {
		if strings.HasSuffix(line, newClusterNote) {
			break
		}
		if strings.Contains(line, attribute) && strings.Contains(line, text) {
			return true
		}
	}
	return false
}

// activity matches the part of a failed /readyz that precedes any number or obstacle.
var activity = regexp.MustCompile(`not ready: ([^(\d\n]*[^(\d\s])`)

// checkReasons checks a node that has not been ready for some seconds. Its log, /readyz and status must say that it
// waits for the same thing, and each of them must name the cause.
func (r *run) checkReasons(machine int, cause string) {
	readyz := fmt.Sprint(r.ready(machine))
	h, err := r.health(machine)
	status := fmt.Sprint(h.Summary, problemsOf(&h), err)
	waitsFor := "a reason in /readyz"
	if match := activity.FindStringSubmatch(readyz); match != nil {
		waitsFor = match[1]
	}
	logged := r.t.hasLogged(machine, waitsFor)
	r.t.expect(reasonsAgree, logged && strings.Contains(status, waitsFor) && h.State != "healthy",
		"/readyz of machine %d says %q (logged: %t), but its status says %q", machine, readyz, logged, status)
	logged = r.t.hasLogged(machine, cause)
	r.t.expect(causeNamed, logged && strings.Contains(readyz, cause) && strings.Contains(status, cause),
		"machine %d must name %q (logged: %t); /readyz says %q, and its status says %q", machine, cause, logged,
		readyz, status)
}
