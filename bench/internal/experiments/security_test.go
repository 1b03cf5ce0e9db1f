package experiments

import (
	"testing"

	"dyno/bench/internal/lab"
	"dyno/bench/internal/labtest"
)

// A secure cluster accepts the load of a user who is not a superuser, and gives the values that the targets need.
func TestLongSecurityOnRealNodes(t *testing.T) {
	labtest.Long(t)
	run := runInFakeLab(t, "security", lab.ExperimentConfig{Quick: true, Dyno: []string{labtest.BuildDyno(t)},
		Only: []string{"small-records/secure", "quota"}})
	measuredOnce(t, run, map[string]string{
		"small-records/secure": "throughput cpu_busy read_rate read_cpu_busy",
		"quota/secure":         "produce_of_quota fetch_of_quota p99_of_alone rate_of_alone",
	})
}
