package kafka

import (
	"math"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

func TestQuotaBounds(t *testing.T) {
	const refused = 0
	for value, want := range map[float64]int64{
		1: 1, math.MaxInt64: math.MaxInt64, 0: refused, 1.5: refused, 1e19: refused, math.NaN(): refused,
	} {
		change, err := quotaChange(&kmsg.AlterClientQuotasRequestEntry{
			Entity: []kmsg.AlterClientQuotasRequestEntryEntity{{Type: entityUser}},
			Ops:    []kmsg.AlterClientQuotasRequestEntryOp{{Key: access.FetchRate, Value: value}},
		})
		if (err != nil) != (want == refused) || err == nil && change.SetQuotas[0].Rate != want {
			t.Errorf("a quota of %v: %v, %v", value, change.SetQuotas, err)
		}
	}
}
