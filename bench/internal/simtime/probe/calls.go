package main

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
)

// call is an operation whose latency and statements are measured alone. Its argument is a name that is new in each
// round.
type call struct {
	name string
	do   func(fresh string) response
}

// failing adapts an operation that has no response.
func failing(do func(fresh string) error) func(string) response {
	return func(fresh string) response { return response{err: do(fresh)} }
}

// callRounds is how often each call runs.
const callRounds = 4

// measureCalls reports the statements of each call, and the work of all calls under the given name.
func (r *run) measureCalls(name string, calls []call, timed bool) {
	r.count(name, wire.Irregular, func() int {
		for i, w := range r.callAll(calls, callRounds, timed) {
			r.report(calls[i].name, wire.Single, 1, cheapest(w.statements))
		}
		return callRounds
	})
}

// callWork holds the work of a call, by round.
type callWork struct {
	statements, allocatedBytes []work.Amounts
	sentBytes                  []int
}

func (r *run) sentBytes() (sum int) {
	for _, n := range r.nodes {
		sum += n.sent.bytes
	}
	return sum
}

// callAll runs the calls in their order, several times. It returns the work of each call, and records the latencies if
// timed is set.
func (r *run) callAll(calls []call, rounds int, timed bool) []callWork {
	samples := make([]callWork, len(calls))
	latencies := make([]*series, len(calls))
	rng := r.newRand()
	for i, c := range calls {
		latencies[i] = &series{run: r, name: c.name}
		if timed {
			latencies[i] = r.newCoarseSeries(c.name, wire.Single, wire.Min)
		}
	}
	r.warm = time.Now()
	for round := range rounds {
		fresh := fmt.Sprintf("%s-%03d-%d", mixedName, r.streams, round)
		for i, c := range calls {
			// The pause lets the last call's work end, and varies the phase of the nodes' timers.
			time.Sleep(50*ms + time.Duration(rng.Int64N(int64(40*ms))))
			r.step = "the call " + c.name
			start := time.Now()
			sent := r.sentBytes()
			since := r.meter.Watch()
			resp := c.do(fresh)
			latencies[i].add(start)
			if time.Since(start) > stored {
				time.Sleep(acknowledged) // a follower may apply a commit before or after the response
			}
			done, w := since(), samples[i]
			samples[i] = callWork{append(w.statements, done.Statements), append(w.allocatedBytes, done.Bytes),
				append(w.sentBytes, r.sentBytes()-sent)}
			if err := resp.failure(); err != nil {
				must(fmt.Errorf("%s: %w", c.name, err))
			}
			if strings.Contains(c.name, "-all") || strings.Contains(c.name, "-transaction") {
				time.Sleep(300 * ms) // all Raft groups become quiet again
			}
		}
	}
	return samples
}

// response is the result of any call of a client.
type response struct {
	value reflect.Value
	err   error
}

func reply[T any](value T, err error) response { return response{reflect.ValueOf(value), err} }

func (r response) must() { must(r.failure()) }

// expected lists the errors with which a healthy broker answers some calls.
var expected = []error{kerr.SecurityDisabled, kerr.ElectionNotNeeded, kerr.DelegationTokenAuthDisabled,
	kerr.DelegationTokenRequestNotAllowed}

// failure returns the first unexpected error in any field of the response.
func (r response) failure() error {
	if r.err == nil {
		return findError(r.value, "")
	}
	if slices.ContainsFunc(expected, func(err error) bool { return errors.Is(r.err, err) }) {
		return nil
	}
	return r.err
}

func findError(v reflect.Value, field string) (first error) {
	visit := func(v reflect.Value, field string) {
		if first == nil {
			first = findError(v, field)
		}
	}
	switch kind := v.Kind(); {
	case field == "ErrorCode" && kind == reflect.Int16:
		return response{err: kerr.ErrorForCode(int16(v.Int()))}.failure()
	case field == "Err" && !v.IsNil():
		return response{err: v.Interface().(error)}.failure()
	case kind == reflect.Pointer || kind == reflect.Interface:
		visit(v.Elem(), "")
	case kind == reflect.Slice || kind == reflect.Map:
		for _, element := range v.Seq2() {
			visit(element, "")
		}
	case kind == reflect.Struct:
		for _, f := range exportedFields(v.Type()) {
			visit(v.Field(f.Index[0]), f.Name)
		}
	}
	return first
}

var fieldsOf = map[reflect.Type][]reflect.StructField{}

// exportedFields caches its results, because the statements of package reflect count as the broker's.
func exportedFields(t reflect.Type) []reflect.StructField {
	fields, ok := fieldsOf[t]
	if !ok {
		fields = slices.DeleteFunc(slices.Collect(t.Fields()),
			func(f reflect.StructField) bool { return !f.IsExported() })
		fieldsOf[t] = fields
	}
	return fields
}
