package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// DescribeLogDirs (35): versions 1-4. Each node has exactly one log directory. A replica's size is the size of its
// records, whether they are in the node's shared log or in the replica's own files. A null topic list requests all
// topics. Partitions that this node does not host are omitted.
var shapeDescribeLogDirs = []field{nullArray("Topics", topicAndPartitions...)}

func handleDescribeLogDirs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeLogDirsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeLogDirsResponse)
	if err := c.wr.grant.onCluster(); err != nil {
		resp.ErrorCode, _ = c.failure(err)
		return resp
	}
	b := c.srv.cfg.Backend
	dir := kmsg.NewDescribeLogDirsResponseDir()
	dir.Dir, dir.UsableBytes = b.DataDir()
	if disk, ok := b.(DiskSizer); ok {
		dir.TotalBytes = disk.DiskSize()
	}
	asked := map[string][]int32{}
	for _, t := range req.Topics {
		asked[t.Topic] = append(asked[t.Topic], t.Partitions...)
	}
	for _, t := range b.Topics() {
		partitions, ok := asked[t.Name]
		if req.Topics != nil && !ok {
			continue
		}
		rt := kmsg.NewDescribeLogDirsResponseDirTopic()
		rt.Topic = t.Name
		for p := range t.Partitions {
			part, err := b.PartitionByID(t.ID, ids.Partition(p))
			if err != nil || req.Topics != nil && !slices.Contains(partitions, int32(p)) {
				continue
			}
			rp := kmsg.NewDescribeLogDirsResponseDirTopicPartition()
			rp.Partition, rp.Size = int32(p), part.Bytes()
			rt.Partitions = append(rt.Partitions, rp)
		}
		if len(rt.Partitions) > 0 {
			dir.Topics = append(dir.Topics, rt)
		}
	}
	resp.Dirs = append(resp.Dirs, dir)
	return resp
}
