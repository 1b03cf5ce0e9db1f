package consume

import (
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestOffsetSet(t *testing.T) {
	var s OffsetSet
	for _, run := range []OffsetRun{{10, 20}, {40, 50}, {20, 25}, {0, 5}, {45, 60}} {
		s = s.With(run)
	}
	if len(s) != 3 || s.Count(OffsetRun{0, 100}) != 40 || !s.Has(24) || s.Has(25) || s.Has(7) || s.Has(60) {
		t.Errorf("the set is %v", s)
	}
}
