package kafka

import (
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// AlterReplicaLogDirs (34): versions 1-2. A node answers like a Kafka broker with one log directory
// (ReplicaManager.alterReplicaLogDirs). A move to the directory that DescribeLogDirs reports needs no work, and any
// other directory is LOG_DIR_NOT_FOUND. A partition without a replica on this node is REPLICA_NOT_AVAILABLE, which
// kafka-reassign-partitions retries until its reassignment has created the replica. If a request names a partition
// several times, the last directory counts.
var shapeAlterReplicaLogDirs = []field{array("Dirs", text("Dir"), array("Topics", topicAndPartitions...))}

// movedNameBytesMax limits a topic's name and a partition's number together. Kafka adds 41 bytes to name the directory
// of a moving replica, and refuses a name of more than 255 bytes even if the replica stays where it is.
const movedNameBytesMax = 255 - 41

func handleAlterReplicaLogDirs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AlterReplicaLogDirsRequest)
	resp := req.ResponseKind().(*kmsg.AlterReplicaLogDirsResponse)
	denied := c.wr.grant.onCluster()
	own, _ := c.srv.cfg.Backend.DataDir()
	type replica struct {
		topic     int // the index in resp.Topics
		partition int32
	}
	topics, answered := map[string]int{}, map[replica]bool{}
	for _, dir := range slices.Backward(req.Dirs) {
		for _, t := range dir.Topics {
			at, listed := topics[t.Topic]
			if !listed && len(t.Partitions) > 0 {
				at = len(resp.Topics)
				topics[t.Topic] = at
				resp.Topics = append(resp.Topics, kmsg.AlterReplicaLogDirsResponseTopic{Topic: t.Topic})
			}
			name := []byte(t.Topic)
			for _, p := range t.Partitions {
				if answered[replica{at, p}] {
					continue
				}
				answered[replica{at, p}] = true
				rp := kmsg.AlterReplicaLogDirsResponseTopicPartition{Partition: p}
				switch {
				case denied != nil:
					rp.ErrorCode = c.fail(codeOf(denied))
				case len(name)+len(strconv.Itoa(int(p))) > movedNameBytesMax:
					rp.ErrorCode = c.fail(codeInvalidTopic)
				case dir.Dir != own:
					rp.ErrorCode = c.fail(codeLogDirNotFound)
				default:
					rp.ErrorCode = c.fail(c.replicaCode(name, ids.Partition(p)))
				}
				resp.Topics[at].Partitions = append(resp.Topics[at].Partitions, rp)
			}
		}
	}
	return resp
}

// replicaCode says whether this node has a replica of a partition.
func (c *conn) replicaCode(topic []byte, p ids.Partition) code {
	_, err := c.srv.cfg.Backend.Partition(topic, p)
	if codeOf(err) == codeNotLeader {
		return codeReplicaNotAvailable
	}
	return codeOf(err)
}
