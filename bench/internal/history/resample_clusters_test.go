package history

import (
	"encoding/json"
	"errors"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"dyno/bench/gate"
	"dyno/bench/internal/compare"
	"dyno/bench/paired"
)

// recordedResult writes the ledger of a comparison whose runs have 2 % of noise, and returns its directory.
func recordedResult(t *testing.T, blocks int, control bool) string {
	metric := gate.Metric{Name: "response_p50_ms", Effect: 0.05, Bound: 0.10}
	var text strings.Builder
	enc, random := json.NewEncoder(&text), rand.New(rand.NewPCG(3, 0))
	config, err := json.Marshal(map[string]any{"rule": compare.LoadRule([]gate.Metric{metric}, nil, control)})
	err = errors.Join(err, enc.Encode(paired.Header{Schema: paired.Schema, Config: config}))
	for n := range blocks {
		slot := paired.Slot{Stage: paired.Main, Number: n}
		for place := range 4 {
			err = errors.Join(err, enc.Encode(paired.Line{Run: &paired.Run{Slot: slot, Try: 1, Place: place + 1,
				Outcome: paired.Outcome{Status: paired.OK,
					Values: map[string]float64{metric.Name: math.Exp(0.02 * random.NormFloat64())}}}}))
		}
		err = errors.Join(err, enc.Encode(paired.Line{Closed: &paired.Closed{Slot: slot, Try: 1}}))
	}
	dir := t.TempDir()
	if err := errors.Join(err,
		os.WriteFile(filepath.Join(dir, "ledger.jsonl"), []byte(text.String()), 0o644)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// The trials need more blocks than were recorded, so they also show that repeated blocks are accepted as evidence.
func TestResampleResult(t *testing.T) {
	var out strings.Builder
	err := ResampleResult(t.Context(), &out, recordedResult(t, 15, true), 0, 0.10, 10)
	if err != nil || !regexp.MustCompile(`(?s)15 recorded blocks.*nothing +0 % +10 +0 +0 .*_ms +10 % +0 +10 +0 `).
		MatchString(out.String()) {
		t.Errorf("%v\n%s", err, &out)
	}
	for dir, says := range map[string]string{recordedResult(t, 9, true): "has 9 valid blocks",
		recordedResult(t, 15, false): "it compares commits", t.TempDir(): "not a recorded comparison"} {
		if err := ResampleResult(t.Context(), &out, dir, 0, 0.1, 1); !errors.Is(err, ErrTrials) ||
			!strings.Contains(err.Error(), says) {
			t.Errorf("%s: %v", says, err)
		}
	}
}
