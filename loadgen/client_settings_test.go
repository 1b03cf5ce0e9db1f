package loadgen_test

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen/internal/loadtest"
)

// The fetch requests carry the user's settings, and a group uses the protocol that the user has chosen.
func TestClientSettings(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		c := loadtest.Cluster(t)
		cfg := loadtest.Records(c, 100)
		cfg.Groups, cfg.Consumers, cfg.Verify = 1, 2, false
		for name, value := range map[string]string{"fetch-min-bytes": "2", "fetch-max-bytes": "1MiB",
			"client-rack":               "Z",
			"max-partition-fetch-bytes": "64KiB", "fetch-max-wait-ms": "123", "group-protocol": "CONSUMER"} {
			if err := cfg.SetClient(name, value); err != nil {
				t.Fatal(err)
			}
		}
		loadtest.Watch(c, kmsg.JoinGroup, func(kmsg.Request) { t.Error("a member uses the classic protocol") })
		loadtest.Watch(c, kmsg.Fetch, func(request kmsg.Request) {
			f := request.(*kmsg.FetchRequest)
			if f.SessionEpoch < 0 && len(f.Topics) == 0 { // the client closes its session
				return
			}
			if f.MinBytes != 2 || f.MaxBytes != 1<<20 || f.MaxWaitMillis != 123 || f.Rack != "Z" ||
				len(f.Topics) > 0 && f.Topics[0].Partitions[0].PartitionMaxBytes != 64<<10 {
				t.Errorf("a consumer sends %+v", f)
			}
		})
		if r := loadtest.Run(t, cfg); *r.Consumed != 100 || r.Detail.Consumption.Pauses != 0 {
			t.Errorf("%d records were consumed, with %d pauses", *r.Consumed, r.Detail.Consumption.Pauses)
		}
	})
}
