package benchmark

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"dyno/bench/internal/conclusion"
	"dyno/bench/record"
)

// One invalid repetition is listed and excluded. An arm without a majority of valid repetitions invalidates the run. A
// violation takes precedence over both.
func TestSuiteVerdict(t *testing.T) {
	for name, c := range map[string]struct {
		half []string // statuses
		want string
		says string
	}{
		"all good": {[]string{record.OK, record.OK, record.OK}, record.OK, "all 60 acknowledged"},
		"one invalid": {[]string{record.OK, record.OK, record.Invalid}, record.OK,
			"not counted: half, repetition 3: busy"},
		"two invalid": {[]string{record.Invalid, record.OK, record.Invalid}, record.Invalid,
			"half, repetition 1: busy; half, repetition 3: busy"},
		"half of two":  {[]string{record.OK, record.Invalid}, record.Invalid, "repetition 2"},
		"the only one": {[]string{record.Invalid}, record.Invalid, "repetition 1"},
		"a lost promise": {[]string{record.Invalid, record.Failed, record.Invalid}, record.Failed,
			"half, repetition 2: busy"},
	} {
		run := &record.Run{Arms: []record.Arm{{Name: conclusion.ArmSaturate}, {Name: conclusion.ArmHalf}}}
		for range 3 {
			run.Arms[0].Repetitions = append(run.Arms[0].Repetitions,
				record.Repetition{Status: record.OK, Values: map[string]float64{"acked": 10}})
		}
		for i, status := range c.half {
			run.Arms[1].Repetitions = append(run.Arms[1].Repetitions, record.Repetition{Number: i + 1, Status: status,
				Problem: "busy", Values: map[string]float64{"acked": 10}})
		}
		if v := suiteVerdict(run); v.Result != c.want || !strings.Contains(v.Text, c.says) {
			t.Errorf("%s: %+v", name, v)
		}
	}
}

// benchstat compares lines with the same name, so a different number of producers must change the name. The default
// number keeps the name that older results use.
func TestProducersNameTheArm(t *testing.T) {
	for producers, want := range map[int]string{0: "", conclusion.SuiteProducers: "", 4: "4"} {
		cfg := SuiteConfig{Producers: producers}
		cfg.setDefaults()
		p := cfg.params()
		if p["producers"] != want || p["acks"] != "all" {
			t.Errorf("%d producers: %v", producers, p)
		}
		arm := record.Arm{Name: conclusion.ArmHalf, Params: p,
			Repetitions: []record.Repetition{{Number: 1, Status: record.OK,
				Values: map[string]float64{"throughput": 9}}}}
		if found := conclusion.Scalings(&record.Run{Arms: []record.Arm{arm}}); len(found) > 0 {
			t.Errorf("%d producers: the report draws them as %+v", producers, found)
		}
	}
}

func TestEveryHalfFollowsTheLastSaturate(t *testing.T) {
	var names []string
	for _, turn := range turnsOf((&suite{cfg: &SuiteConfig{Repetitions: 2, Burst: true}}).experiment(), 7) {
		names = append(names, fmt.Sprint(turn.Name, " ", turn.Seed))
	}
	if want := []string{"full load, repetition 1 7", "full load, repetition 2 8", "medium load, repetition 1 7",
		"medium load, repetition 2 8", "light load, repetition 1 7",
		"light load, repetition 2 8"}; !slices.Equal(names, want) {
		t.Errorf("%q, want %q", names, want)
	}
}

func TestChangeComparesTheSameThing(t *testing.T) {
	build := func(cfg SuiteConfig, offered, p99 float64) *record.Run {
		cfg.setDefaults()
		return &record.Run{Config: cfg.described(), Units: conclusion.LoadUnits,
			Arms: []record.Arm{{Name: conclusion.ArmHalf, Params: cfg.params(), Repetitions: []record.Repetition{
				{Status: record.OK,
					Values: map[string]float64{"offered": offered, "response_p99": p99, "throughput": offered}}}}}}
	}
	now, another := build(SuiteConfig{}, 1000, 10), build(SuiteConfig{}, 1000, 5)
	another.Arms[0].Params["size"] = "2"
	for name, c := range map[string]struct {
		then        *record.Run
		table, tail bool
	}{
		"the same":     {build(SuiteConfig{Repetitions: 9}, 1019, 5), true, true},
		"another rate": {build(SuiteConfig{}, 1021, 5), true, false},
		"warm-up":      {build(SuiteConfig{Warmup: 1}, 1000, 5), false, false},
		"window":       {build(SuiteConfig{Window: 1}, 1000, 5), false, false},
		"producers":    {build(SuiteConfig{Producers: 9}, 1000, 5), false, false},
		"rf":           {build(SuiteConfig{Nodes: 1}, 1000, 5), false, false},
		"another arm":  {another, false, false},
	} {
		raw, err := json.Marshal(c.then.Config)
		if err != nil {
			t.Fatal(err)
		}
		c.then.Config = nil
		if err := json.Unmarshal(raw, &c.then.Config); err != nil { // the types of a result read from disk
			t.Fatal(err)
		}
		var b strings.Builder
		if err := conclusion.WriteChange(&b, now, c.then); err != nil {
			t.Fatal(err)
		}
		if table, tail := strings.Contains(b.String(), "medium load: p99"),
			strings.Contains(b.String(), "+100.0 %"); table != c.table || tail != c.tail {
			t.Errorf("%s:\n%s", name, b.String())
		}
		if tail := strings.Contains(b.String(),
			"worse, beyond the noise\n  Caution: This compares two single runs"); tail != c.tail {
			t.Errorf("%s:\n%s", name, b.String())
		}
	}
}
