// Command probe runs one workload of the latency check: three unmodified nodes and their franz-go clients, on a
// simulated clock, disk and network. It reads a wire.Job, and prints a wire.Outcome.
//
// Package simtime copies this source into each compared commit, so the probe may use only exported names of the engine
// that the reference commit has too. It builds the probe with the runtime of package seeded, and with coverage
// counters.
//
// The goroutines of a scenario share their variables without locks: the probe runs on one processor without preemption.
// They end with the process.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"os"
	"runtime"
	"slices"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/internal/simtime/probe/work"
)

// scenarioMax limits the simulated time of a scenario.
const scenarioMax = 4 * time.Minute

// realTime has a function for each of wire.RealTime.
var realTime = map[string]func(*work.Meter) []wire.Figure{"sockets": inspectSockets, "files": inspectFiles}

// observeRoles is nil in a commit that has no package waits.
var observeRoles func(*work.Waits)

func main() {
	var job wire.Job
	if err := json.Unmarshal([]byte(os.Getenv(wire.JobVariable)), &job); err != nil {
		log.Fatal("probe: no valid job: run dyno gate --base REV --check latency")
	}
	meter, err := work.NewMeter()
	if err != nil {
		log.Fatal("probe: ", err)
	}
	mix := wire.FindMix(job.Scenario)
	diskCalls := work.NewDiskCalls()
	waits := work.NewWaits(meter)
	if observeRoles != nil {
		observeRoles(waits)
	}
	test := func(t *testing.T) { // a bubble requires a *testing.T
		cryptotest.SetGlobalRandom(t, job.Seed)
		synctest.Test(t, func(*testing.T) {
			r := &run{tracer: newTracer(job), seed: job.Seed, step: "the start of the cluster", meter: meter,
				diskCalls: diskCalls, waits: waits, net: newNetwork(job.Seed), mix: mix, produced: map[string]int{},
				consumed: map[string]int{}}
			diskWork := diskCalls.Watch()
			time.AfterFunc(scenarioMax, func() {
				must(fmt.Errorf("it hangs: %s has not ended after %v of simulated time", r.unfinished(), scenarioMax))
			})
			r.play(job.Scenario)
			exit(r.outcome(job.Explain, diskWork()))
		})
	}
	if job.Scenario == wire.ListBlocks {
		go func() { exit(wire.Outcome{Blocks: meter.Blocks()}) }()
	} else if inspect := realTime[job.Scenario]; inspect != nil {
		go func() { exit(wire.Outcome{Figures: inspect(meter), Called: meter.Called()}) }()
	} else {
		go testing.Main(func(string, string) (bool, error) { return true, nil },
			[]testing.InternalTest{{Name: "probe", F: test}}, nil, nil)
	}
	if err := json.NewEncoder(os.Stdout).Encode(<-outcomes); err != nil {
		log.Fatal("probe: ", err)
	}
}

func (r *run) play(workload string) {
	switch {
	case r.mix != nil:
		r.playMix()
	case growths[workload].grow != nil:
		r.playGrowth(growths[workload])
	case slices.Contains(wire.Disturbances, workload):
		r.playDisturbance(disturbances[workload])
	case slices.Contains(wire.Situations, workload):
		r.playSituation(workload)
	default:
		scenarios[workload](r)
	}
}

func (r *run) outcome(explain bool, diskWork work.DiskWork) wire.Outcome {
	o := wire.Outcome{Called: r.meter.Called(), Taken: r.meter.Taken(), HasRoles: observeRoles != nil}
	runtime.MemProfileRate = 0
	o.Waits = r.waits.List()
	for _, s := range r.series {
		o.Figures = append(o.Figures, s.figures()...)
	}
	for _, figures := range r.counts {
		o.Figures = append(o.Figures, figures()...)
	}
	o.Figures = append(o.Figures, classFigures(diskWork)...)
	for i := range o.Figures {
		if !explain {
			o.Figures[i].Parts = nil
		}
	}
	return o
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
	outcomes <- o // blocks outside of the bubble, which stops the clock
}
