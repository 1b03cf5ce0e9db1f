package client

import (
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Controller returns the id of the cluster's controller. In KRaft mode, Kafka's metadata names a random broker instead,
// so the metadata counts only if the cluster cannot describe a quorum.
func (t *Topics) Controller(ctx context.Context) (int32, error) {
	versions, err := kmsg.NewPtrApiVersionsRequest().RequestWith(ctx, t.cl)
	if err != nil {
		return 0, err
	}
	hasQuorum := slices.ContainsFunc(versions.ApiKeys, func(key kmsg.ApiVersionsResponseApiKey) bool {
		return key.ApiKey == int16(kmsg.DescribeQuorum)
	})
	if !hasQuorum {
		return t.controllerInMetadata(ctx)
	}
	topic := kmsg.NewDescribeQuorumRequestTopic()
	topic.Topic = "__cluster_metadata"
	topic.Partitions = append(topic.Partitions, kmsg.NewDescribeQuorumRequestTopicPartition())
	request := kmsg.NewPtrDescribeQuorumRequest()
	request.Topics = append(request.Topics, topic)
	resp, err := request.RequestWith(ctx, t.cl)
	if err != nil {
		return 0, err
	}
	if len(resp.Topics) == 0 || len(resp.Topics[0].Partitions) == 0 {
		return 0, errors.Join(errNoController, kerr.ErrorForCode(resp.ErrorCode))
	}
	quorum := resp.Topics[0].Partitions[0]
	if quorum.ErrorCode != 0 || quorum.LeaderID < 0 {
		return 0, errors.Join(errNoController, kerr.ErrorForCode(quorum.ErrorCode))
	}
	return quorum.LeaderID, nil
}

var errNoController = errors.New("the cluster names no controller")

func (t *Topics) controllerInMetadata(ctx context.Context) (int32, error) {
	request := kmsg.NewPtrMetadataRequest()
	request.Topics = []kmsg.MetadataRequestTopic{} // no topics, rather than all
	resp, err := request.RequestWith(ctx, t.cl)
	if err != nil {
		return 0, err
	}
	if resp.ControllerID < 0 {
		return 0, errNoController
	}
	return resp.ControllerID, nil
}
