package client_test

import (
	"errors"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/simtest"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/loadtest"
)

// offerQuorum makes the cluster answer as Kafka does in KRaft mode, where the controller need not be a broker.
func offerQuorum(c *kfake.Cluster, leader int32, code int16) {
	loadtest.On(c, kmsg.ApiVersions, func(r kmsg.Request) (kmsg.Response, error, bool) {
		resp := r.ResponseKind().(*kmsg.ApiVersionsResponse)
		resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{{ApiKey: int16(kmsg.ApiVersions), MaxVersion: 3},
			{ApiKey: int16(kmsg.Metadata), MaxVersion: 12}, {ApiKey: int16(kmsg.DescribeQuorum), MaxVersion: 1}}
		return resp, nil, true
	})
	loadtest.On(c, kmsg.DescribeQuorum, func(r kmsg.Request) (kmsg.Response, error, bool) {
		resp := r.ResponseKind().(*kmsg.DescribeQuorumResponse)
		if resp.ErrorCode = code; code == 0 {
			resp.Topics = []kmsg.DescribeQuorumResponseTopic{{
				Partitions: []kmsg.DescribeQuorumResponseTopicPartition{{LeaderID: leader}}}}
		}
		return resp, nil, true
	})
}

func TestController(t *testing.T) {
	denied := kerr.ClusterAuthorizationFailed
	for _, c := range []struct {
		name    string
		prepare func(*kfake.Cluster)
		want    int32
		wantErr error
	}{
		{name: "metadata", prepare: func(*kfake.Cluster) {}, want: 2},
		{name: "quorum", prepare: func(c *kfake.Cluster) { offerQuorum(c, 3000, 0) }, want: 3000},
		{name: "no right", prepare: func(c *kfake.Cluster) { offerQuorum(c, 0, denied.Code) }, wantErr: denied},
	} {
		simtest.Parallel(t, c.name, func(t *simtest.T) {
			cluster := loadtest.Cluster(t, kfake.NumBrokers(3))
			c.prepare(cluster)
			opts := []kgo.Opt{kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.Dialer(t.Net.DialContext)}
			topics, err := client.NewTopics([]string{"t"}, opts, new(client.Witness))
			if err != nil {
				t.Fatal(err)
			}
			defer topics.Close()
			if id, err := topics.Controller(t.Context()); id != c.want || !errors.Is(err, c.wantErr) {
				t.Errorf("the controller is %d: %v", id, err)
			}
		})
	}
}
