package scenario_test

import (
	"testing"

	"dyno/bench/internal/experiments"
	"dyno/bench/internal/labtest"

	"go.uber.org/goleak"
)

// This test binary also runs the tests of the packages lab and process that need labtest. In their own directories,
// those tests would make go test compile every package between the tested package and labtest a second time.
func TestMain(m *testing.M) {
	labtest.PlayDyno(experiments.ServeChild)
	goleak.VerifyTestMain(m, goleak.Cleanup(labtest.RemoveDyno))
}
