package clusterctl

import (
	"strings"
	"testing"

	"dyno/engine/admin"
)

func TestPlanAtLowestRate(t *testing.T) {
	var out strings.Builder
	err := printPlan(&out, &admin.Plan{Count: 1, Bytes: 1e10, Seconds: 1e10})
	if err != nil || !strings.Contains(out.String(), "at least 317 years") {
		t.Errorf("%v\n%s", err, &out)
	}
}
