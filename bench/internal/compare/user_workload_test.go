package compare

import (
	"context"
	"strings"
	"testing"
	"time"

	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/lab"
	"dyno/bench/paired"
)

// allocate makes a field of an unexported type point to a zero value.
func allocate[T any](field **T) { *field = new(T) }

// A sequential rule may add blocks for minutes, so the end of the current block is not the end of the comparison.
func TestOnlyAFixedNumberOfBlocksHasATimeLeft(t *testing.T) {
	for _, sequential := range []bool{false, true} {
		var out strings.Builder
		l := &lab.Lab{Progress: lab.NewProgress(&lab.Options{Err: &out}, 0)}
		allocate(&l.Work)
		l.Progress.Step(time.Minute)
		s := sequence{lab: l, load: &anybroker.Load{Sequential: sequential},
			measure: func(context.Context, paired.Turn, paired.Side) (paired.Outcome, error) {
				return paired.Outcome{}, nil
			}}
		for range s.Run(t.Context(), []paired.Turn{{Place: 1, Done: 20, Of: 21}}) {
		}
		if out.Len() == 0 || strings.Contains(out.String(), "left_s") == sequential {
			t.Errorf("sequential %v: %s", sequential, &out)
		}
	}
}
