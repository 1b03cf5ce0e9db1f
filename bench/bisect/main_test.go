package bisect_test

import (
	"testing"

	"dyno/bench/internal/experiments"
	"dyno/bench/internal/labtest"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) {
	labtest.PlayDyno(experiments.ServeChild)
	goleak.VerifyTestMain(m, goleak.Cleanup(labtest.RemoveDyno))
}
