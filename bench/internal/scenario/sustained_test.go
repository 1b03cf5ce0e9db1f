package scenario

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/conclusion"
	"dyno/bench/internal/lab"
	"dyno/bench/internal/process"
	"dyno/bench/record"
	"dyno/loadgen"
)

// stretch is one phase of a synthetic load: its seconds, its records/s, and the device bytes per record.
type stretch struct{ seconds, rate, written, read int }

func samplesOf(stretches ...stretch) (all lab.Window) {
	var at lab.Sample
	for _, s := range stretches {
		for range s.seconds {
			at.Elapsed += time.Second
			at.Acked += int64(s.rate)
			at.Written += uint64(s.rate * s.written)
			at.Read += uint64(s.rate * s.read)
			all = append(all, at)
		}
	}
	return all
}

// The burst below the budget, the growth and the seconds after retention began stay out of the steady figures.
func TestSummaryKeepsThePhasesApart(t *testing.T) {
	all := samplesOf(stretch{10, 4000, 300, 0}, stretch{20, 3000, 390, 0}, stretch{10, 500, 900, 900},
		stretch{100, 2000, 600, 300})
	s := Sustained{Setup: Setup{Nodes: 3, RecordBytes: 100, BudgetBytes: 10 * 4000 * 100},
		Timing: Timing{Settle: 10 * time.Second, First: 10 * time.Second, Last: time.Minute}}
	b := &lab.CellEnv{Rep: &record.Repetition{Values: map[string]float64{conclusion.ValueDiskWrite: 1.2}}}
	if err := s.summarize(b, all[:30], all); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]float64{"throughput": 2000, "first_rate": 4000, "last_of_first": 0.5,
		conclusion.ValueDiskTraffic: 3, "write_amplification": 2, "growing_traffic": 1.3, "payload_of_raw": 0.5,
		conclusion.ValueSteady: 1, "growing_written": 1.3} {
		if got := b.Rep.Values[name]; math.Abs(got-want) > 1e-9 {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
	if series := b.Rep.Series["throughput"]; len(series) != 140 || series[0] != 4000 || series[139] != 2000 {
		t.Errorf("series %v", series)
	}
	if got := b.Observed[ObservedSteady]; !strings.Contains(got, "from 40 s to 140 s, at a level rate") {
		t.Errorf("observed %q", got)
	}
}

func TestRatesHaveOneValueForEachSecond(t *testing.T) {
	all := samplesOf(stretch{2, 100, 0, 0}, stretch{3, 40, 0, 0}, stretch{1, 70, 0, 0})
	late := slices.Delete(all, 2, 4).FromStart() // The generator missed two reports.
	if got, want := late.Rates(), []float64{100, 100, 40, 40, 40, 70}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestSteadyStateIsTheLastLevelPhaseIfThatIsLong(t *testing.T) {
	for _, c := range []struct {
		name      string
		stretches []stretch
		rate      float64
		says      string
	}{
		{"early change", []stretch{{21, 3000, 0, 0}, {80, 1000, 0, 0}}, 1000, "at a level rate"},
		{"late change", []stretch{{81, 3000, 0, 0}, {20, 1000, 0, 0}}, 2600, "NOT level"},
		{"short", []stretch{{5, 3000, 0, 0}}, 3000, "too short"},
	} {
		s, level := samplesOf(c.stretches...).Steady(map[string]float64{})
		if s.Rate() != c.rate || !strings.Contains(level, c.says) {
			t.Errorf("%s: %v records/s, %s", c.name, s.Rate(), level)
		}
	}
}

func TestAllocatedBytesSkipsHolesAndSecondLinks(t *testing.T) {
	const size = 1 << 20
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	if err := os.WriteFile(file, slices.Repeat([]byte{1}, size), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Truncate(file, 8*size); err != nil {
		t.Fatal(err)
	}
	if err := os.Link(file, filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if got, err := allocatedBytes(dir); err != nil || got == 0 || got >= 2*size {
		t.Errorf("%d bytes for a file with %d bytes of data: %v", got, size, err)
	}
}

// A reader that keeps failing, or that never gets a record, fails the repetition.
func TestUnreadableRecordsAreAViolation(t *testing.T) {
	for name, c := range map[string]struct {
		failures int
		records  int64
		want     error
	}{
		"overtaken by retention": {checkAttempts - 1, 10, nil},
		"unreadable":             {checkAttempts, 10, process.ErrViolation},
		"stuck":                  {0, 0, process.ErrViolation},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := &lab.CellEnv{Rep: &record.Repetition{Values: map[string]float64{}}}
			err := checkReadable(t.Context(), b, func() (*lab.LoadResult, error) {
				if c.failures--; c.failures >= 0 {
					return nil, errors.New("the fetch has failed")
				}
				res := new(lab.LoadResult)
				res.Detail.Verification = &loadgen.Verification{Read: c.records}
				return res, nil
			})
			if !errors.Is(err, c.want) {
				t.Errorf("%s: got %v, want %v", name, err, c.want)
			}
		})
	}
}
