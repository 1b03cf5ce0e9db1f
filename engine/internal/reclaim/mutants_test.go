//go:build mutants

package reclaim

import (
	"fmt"
	"testing"

	"dyno/internal/mutant"
)

// failure is the panic value of catcher.
type failure string

// catcher turns a fatal test failure into a panic.
type catcher struct{ testing.TB }

func (catcher) Fatal(args ...any)                 { panic(failure(fmt.Sprint(args...))) }
func (catcher) Fatalf(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

// caught returns the failure message of check, or "" if check passes.
func caught(t *testing.T, check func(testing.TB)) (why failure) {
	defer func() {
		if r := recover(); r != nil {
			why = r.(failure)
		}
	}()
	check(catcher{t})
	return ""
}

// TestMutantsPowerCut shows that TestPowerCutAtEveryCall fails without each guarantee of the offloader.
func TestMutantsPowerCut(t *testing.T) {
	for _, name := range []string{"early-cut", "not-shared", "skip-live"} {
		must(t, mutant.Set(name))
		disks, _ := crashScenario(t, 0) // a mutant may already fail the scenario itself
		must(t, mutant.Set(""))
		var why failure
		for i := 0; i < len(disks) && why == ""; i++ {
			why = caught(t, func(t testing.TB) { verifyScenario(t, disks[i]) })
		}
		t.Logf("%s: %s", name, why)
		if why == "" {
			t.Errorf("no power cut detects %s", name)
		}
	}
}

func TestMutantsReplayMemory(t *testing.T) {
	disk := crowdedWAL(t)
	must(t, mutant.Set("no-replay-offload"))
	why := caught(t, func(t testing.TB) { checkReplayMemory(t, disk) })
	must(t, mutant.Set(""))
	if why == "" {
		t.Error("the test does not detect no-replay-offload")
	}
}
