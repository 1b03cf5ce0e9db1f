package attribute

import (
	"errors"
	"math/rand/v2"
	"strings"
	"testing"

	"dyno/bench/internal/pproftest"

	"github.com/google/pprof/profile"
)

// waited is a stack with its time in base and in head, in ms/s.
type waited struct {
	source     Source
	stack      string
	base, head float64
}

// waitBlocks returns noisy profiles of the given stacks, beside idle goroutines that wait far longer in head.
func waitBlocks(stacks ...waited) []WaitBlock {
	stacks = append(stacks, waited{WallProfile, "d/run;d/read;internal/poll.(*pollDesc).wait", 50000, 70000},
		waited{BlockProfile, "d/run;d/idle;runtime.selectgo", 9000, 14000},
		waited{MutexProfile, "d/run;runtime.unlock", 1, 100})
	noise, blocks := rand.New(rand.NewPCG(1, 2)), make([]WaitBlock, waitBlocksMin)
	for n := range blocks {
		for side := range 2 {
			blocks[n][side] = map[Source][]*profile.Profile{}
			for _, source := range Sources {
				times, seconds := map[string]int64{}, int64(1+side)
				for _, s := range stacks {
					if ms := [2]float64{s.base, s.head}[side]; s.source == source && ms > 0 {
						times[s.stack] = seconds * int64(1e6*ms*(1+0.02*noise.NormFloat64()))
					}
				}
				p := pproftest.CPU(times)
				p.DurationNanos = seconds * 1e9
				blocks[n][side][source] = []*profile.Profile{p}
			}
		}
	}
	return blocks
}

func TestFindWaits(t *testing.T) {
	sleep := waited{WallProfile, "d/run;d/send;time.Sleep;runtime.gopark", 0, 20}
	for name, c := range map[string]struct {
		stacks []waited
		cause  string
		named  int
	}{
		"only idle goroutines": {},
		"CPU time":             {stacks: []waited{{WallProfile, "d/run;d/spin", 0, 500}}},
		"the profiler": {stacks: []waited{
			{BlockProfile, "d/run;net/http/pprof.serveDeltaProfile;runtime.selectgo", 0, 1000}}},
		"a timer": {[]waited{{BlockProfile, "d/run;d/batch;runtime.chanrecv1", 0, 50}},
			"d/batch waits for a goroutine or a timer", 1},
		"a second sync": {[]waited{{WallProfile, "d/run;d/sync;syscall.Fdatasync", 400, 700}},
			"d/sync waits in a system call", 1},
		"a lock": {[]waited{{MutexProfile, "d/run;d/sync;sync.(*Mutex).Unlock", 0, 300},
			{BlockProfile, "d/run;d/submit;sync.(*Mutex).Lock", 1, 300}}, "d/sync holds a contended lock", 2},
		"a starved goroutine": {[]waited{sleep, {BlockProfile, "d/run;d/next;runtime.chanrecv1", 5, 900}},
			"d/send sleeps", 2},
		"a new idle goroutine": {[]waited{sleep, {WallProfile, "d/sweep;time.Sleep", 0, 1000}}, "d/send sleeps", 2},
		"a renamed goroutine": {[]waited{sleep, {WallProfile, "d/old.run;d/old.sync;syscall.Fdatasync", 400, 0},
			{WallProfile, "d/new.run;d/new.sync;syscall.Fdatasync", 0, 400}}, "d/send sleeps", 2},
		"a rename": {[]waited{{BlockProfile, "d/run;d/old;runtime.selectgo", 900, 0},
			{BlockProfile, "d/run;d/new;runtime.selectgo", 0, 900}}, "", 1},
	} {
		w, err := FindWaits(waitBlocks(c.stacks...), "d/", 1)
		if err != nil || w.Cause() != c.cause || len(w.Named) != c.named || len(w.Missing) > 0 {
			t.Errorf("%s: %v\n%s", name, err, w.Text())
		}
	}
	once := waitBlocks()
	once[0] = waitBlocks(waited{WallProfile, sleep.stack, 0, 900})[0]
	if w, err := FindWaits(once, "d/", 1); err != nil || len(w.Named) > 0 {
		t.Errorf("a wait in a single block: %v\n%s", err, w.Text())
	}
	if _, err := FindWaits(once[:3], "d/", 1); !errors.Is(err, ErrBlocks) {
		t.Errorf("three blocks: %v", err)
	}
}

func TestACallerThatWaitsLessIsNotBlamed(t *testing.T) {
	w, err := FindWaits(waitBlocks(waited{WallProfile, "d/send;time.Sleep", 10, 200},
		waited{WallProfile, "d/run;d/send;time.Sleep", 10, 5}), "d/", 1)
	if err != nil || len(w.Named) != 1 || w.Named[0].From != "" {
		t.Errorf("%v\n%s", err, w.Text())
	}
}

// A wait in a shared helper belongs to the helper's caller, so idle callers of the helper do not hide it.
func TestTheCallerOfAHelperIsBlamed(t *testing.T) {
	const helper = ";dyno/internal/sleep.For;runtime.selectgo"
	w, err := FindWaits(waitBlocks(waited{BlockProfile, "dyno/e.run;dyno/e.send" + helper, 0, 50},
		waited{BlockProfile, "dyno/e.scrub;dyno/engine/internal/lifecycle.Sleep;runtime.selectgo", 1000, 0},
		waited{BlockProfile, "dyno/e.scrub" + helper, 0, 1000},
		waited{BlockProfile, "dyno/e.run;runtime.selectgo", 900, 850}), "dyno/", 1)
	if err != nil || len(w.Named) != 1 || !strings.Contains(w.Cause(), "e.send waits") {
		t.Errorf("want only the wait of e.send, got the error %v and\n%s", err, w.Text())
	}
}

func TestWaitsWithMissingProfiles(t *testing.T) {
	blocks := waitBlocks(waited{WallProfile, "d/run;d/submit;sync.(*Mutex).Lock;runtime.gopark", 1, 300})
	for _, b := range blocks {
		b[0][BlockProfile][0].Sample, b[0][MutexProfile] = nil, nil
	}
	w, err := FindWaits(blocks, "d/", 1)
	if err != nil || w.Cause() != "d/submit waits for a lock" || len(w.Named) != 1 || len(w.Missing) != 2 ||
		!strings.Contains(w.Text(), "from d/run") {
		t.Errorf("only wall-clock profiles: %v\n%s", err, w.Text())
	}
	blocks[3][0] = nil
	if w, err = FindWaits(blocks, "d/", 1); err != nil || w.Headline() != "the waits could not be compared" {
		t.Errorf("no profiles: %v\n%s", err, w.Text())
	}
}
