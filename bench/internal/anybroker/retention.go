package anybroker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"strconv"
	"strings"

	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
)

// BoundedConfigs returns topic configs that limit the size of a load's topics. The load's own configs take precedence.
func BoundedConfigs(load *loadgen.Config) map[string]string {
	// Retention deletes whole segments, so a partition needs several. Very small segments would distort the results.
	const retentionBytes, segments, segmentBytesMin = 2 << 30, 4, 16 << 20
	each := int64(retentionBytes) / int64(load.Partitions*len(load.TopicNames()))
	configs := map[string]string{"cleanup.policy": "delete", // compaction would look like lost records
		"retention.bytes": fmt.Sprint(each), "segment.bytes": fmt.Sprint(max(each/segments, segmentBytesMin))}
	maps.Copy(configs, load.TopicConfigs)
	return configs
}

// Retention returns the retention.bytes of each topic. It omits a topic without that limit, a compacted topic, and a
// topic whose configs cannot be read.
func (c *Cluster) Retention(ctx context.Context, names ...string) map[string]int64 {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	topics, _ := c.admin.DescribeTopicConfigs(ctx, names...) // the right DescribeConfigs is optional
	limits := map[string]int64{}
	for _, topic := range topics {
		configs := map[string]string{}
		for _, config := range topic.Configs {
			configs[config.Key] = config.MaybeValue()
		}
		if n, err := strconv.ParseInt(configs["retention.bytes"], 10, 64); err == nil && n >= 0 &&
			!strings.Contains(configs["cleanup.policy"], "compact") {
			limits[topic.Name] = n
		}
	}
	return limits
}

// SetRetention changes the retention.bytes of a topic, and waits until a broker reports the new value.
func (c *Cluster) SetRetention(ctx context.Context, name string, bytes int64) error {
	change := []kadm.AlterConfig{{Name: "retention.bytes", Value: new(fmt.Sprint(bytes))}}
	return retry(ctx, requestTimeout, func(ctx context.Context) error {
		resps, err := c.admin.AlterTopicConfigs(ctx, change, name)
		for _, resp := range resps {
			err = cmp.Or(err, resp.Err)
		}
		if found, readable := c.Retention(ctx, name)[name]; err == nil && readable && found != bytes {
			return errors.New("the brokers still report the old retention.bytes")
		}
		return err
	})
}

// EndOffsets returns the end offsets of the partitions that answer.
func (c *Cluster) EndOffsets(ctx context.Context, names ...string) kadm.ListedOffsets {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ends, _ := c.admin.ListEndOffsets(ctx, names...) // the load reports a partition that does not answer
	return ends
}
