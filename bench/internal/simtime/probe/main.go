// Command probe runs one scenario of the latency check: three unmodified nodes and their franz-go clients, on a
// simulated clock, disk and network. It reads a wire.Job, and prints a wire.Outcome.
//
// Package simtime copies this source into each compared commit, so the probe may use only exported names of the engine
// that the reference commit has too. It builds the probe with the runtime of package seeded.
//
// The goroutines of a scenario share their variables without locks: the probe runs on one processor without preemption.
// They end with the process.
package main

import (
	crand "crypto/rand"
	"encoding/json"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
)

// scenarioMax limits the simulated time of a scenario.
const scenarioMax = 4 * time.Minute

func main() {
	var job wire.Job
	if err := json.Unmarshal([]byte(os.Getenv(wire.JobVariable)), &job); err != nil || scenarios[job.Scenario] == nil {
		log.Fatal("probe: no valid job: run dyno gate --base REV --check latency")
	}
	runtime.MemProfileRate = 0
	crand.Reader = rand.NewChaCha8([32]byte{byte(job.Seed)})
	test := func(t *testing.T) { // a bubble requires a *testing.T
		synctest.Test(t, func(*testing.T) {
			r := &run{tracer: newTracer(job), seed: job.Seed, net: network{}, step: "the start of the cluster",
				produced: map[string]int{}, consumed: map[string]int{}}
			time.AfterFunc(scenarioMax, func() {
				must(fmt.Errorf("it hangs: %s has not ended after %v of simulated time", r.unfinished(), scenarioMax))
			})
			scenarios[job.Scenario](r)
			exit(wire.Outcome{Figures: r.figures()})
		})
	}
	go testing.Main(func(string, string) (bool, error) { return true, nil },
		[]testing.InternalTest{{Name: "probe", F: test}}, nil, nil)
	if err := json.NewEncoder(os.Stdout).Encode(<-outcomes); err != nil {
		log.Fatal("probe: ", err)
	}
}

// outcomes carries the first outcome out of the bubble, which cannot end while the nodes run.
var outcomes = make(chan wire.Outcome)

// must ends the scenario as failed if err is not nil.
func must(err error) {
	if err != nil {
		exit(wire.Outcome{Failure: err.Error()})
	}
}

// exit ends the process with the outcome.
func exit(o wire.Outcome) {
	outcomes <- o
	select {}
}
