package kafka

import (
	"maps"
	"math"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/engine/partition"
)

func describeOf(kind kmsg.ConfigResourceType, name string) *kmsg.DescribeConfigsRequest {
	req := kmsg.NewPtrDescribeConfigsRequest()
	q := kmsg.NewDescribeConfigsRequestResource()
	q.ResourceType, q.ResourceName = kind, name
	req.Version, req.Resources, req.IncludeSynonyms = 4, append(req.Resources, q), true
	return req
}

func TestDescribeConfigs(t *testing.T) {
	_, n, addr := start(t)
	n.add("t", 1)
	c := dial(t, addr)
	ask := func(req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResource {
		return c.ask(req).(*kmsg.DescribeConfigsResponse).Resources[0]
	}
	for _, x := range []struct {
		kind kmsg.ConfigResourceType
		name string
		want code
	}{
		{resourceTopic, "t", codeNone}, {resourceTopic, "u", codeUnknownPartition},
		{resourceTopic, "", codeInvalidTopic}, {resourceTopic, "a b", codeInvalidTopic},
		{resourceBroker, "1", codeNone}, {resourceBroker, "2", codeInvalidRequest},
		{resourceBroker, "one", codeInvalidRequest},
		{resourceGroup, "g", codeNone}, {resourceGroup, "", codeInvalidRequest}, {3, "t", codeInvalidRequest},
	} {
		if r := ask(describeOf(x.kind, x.name)); code(r.ErrorCode) != x.want {
			t.Errorf("type %d %q: code %d, want %d", x.kind, x.name, r.ErrorCode, x.want)
		}
	}
	for names, want := range map[string]int{"": 1, "retention.ms": 1, "no.such.key": 0} {
		req := describeOf(resourceTopic, "t")
		req.Resources[0].ConfigNames = []string{}
		if names != "" {
			req.Resources[0].ConfigNames = []string{names}
		}
		if got := len(ask(req).Configs); got != want {
			t.Errorf("configs named %q: %d, want %d", names, got, want)
		}
	}
	s := ask(describeOf(resourceTopic, "t")).Configs[0].ConfigSynonyms
	if len(s) != 2 || s[0].Name != "retention.ms" || s[1].Name != "log.retention.ms" ||
		s[1].Source != kmsg.ConfigSource(SourceDefault) {
		t.Errorf("synonyms %+v", s)
	}
}

// alterOf builds an AlterConfigs request for one resource from "key=value" pairs.
func alterOf(kind kmsg.ConfigResourceType, name string, set ...string) *kmsg.AlterConfigsRequest {
	req := kmsg.NewPtrAlterConfigsRequest()
	q := kmsg.NewAlterConfigsRequestResource()
	q.ResourceType, q.ResourceName = kind, name
	for _, s := range set {
		k, v, valued := strings.Cut(s, "=")
		e := kmsg.NewAlterConfigsRequestResourceConfig()
		e.Name = k
		if valued {
			e.Value = &v
		}
		q.Configs = append(q.Configs, e)
	}
	req.Resources = append(req.Resources, q)
	return req
}

// TestAlterConfigs checks that the listed configs replace all earlier ones.
func TestAlterConfigs(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	conf := func() map[string]string {
		n.mu.Lock()
		defer n.mu.Unlock()
		return maps.Clone(topic.conf)
	}
	c := dial(t, addr)
	alter := func(req *kmsg.AlterConfigsRequest) code {
		t.Helper()
		r := c.ask(req).(*kmsg.AlterConfigsResponse).Resources[0]
		if (r.ErrorMessage == nil) != (r.ErrorCode == 0) {
			t.Errorf("code %d: want an error message if and only if the code is not 0", r.ErrorCode)
		}
		return code(r.ErrorCode)
	}
	if e := alter(alterOf(resourceTopic, "t", "retention.ms=5")); e != codeNone || conf()["retention.ms"] != "5" {
		t.Errorf("set: code %d, %v", e, conf())
	}
	dry := alterOf(resourceTopic, "t")
	dry.ValidateOnly = true
	if e := alter(dry); e != codeNone || len(conf()) != 1 {
		t.Errorf("validate only: code %d, %v", e, conf())
	}
	if e := alter(alterOf(resourceTopic, "t")); e != codeNone || len(conf()) != 0 {
		t.Errorf("empty request: code %d, %v are left", e, conf())
	}
	twice := alterOf(resourceTopic, "t")
	twice.Resources = append(twice.Resources, twice.Resources[0])
	for name, x := range map[string]struct {
		req  *kmsg.AlterConfigsRequest
		want code
	}{
		"unknown topic":  {alterOf(resourceTopic, "u"), codeUnknownPartition},
		"all topics":     {alterOf(resourceTopic, ""), codeInvalidRequest},
		"no topic name":  {alterOf(resourceTopic, "a b"), codeInvalidTopic},
		"resource twice": {twice, codeInvalidRequest},
		"key twice":      {alterOf(resourceTopic, "t", "a=1", "a=2"), codeInvalidRequest},
		"no value":       {alterOf(resourceTopic, "t", "a"), codeInvalidRequest},
		"no group name":  {alterOf(resourceGroup, ""), codeInvalidRequest},
		"no such type":   {alterOf(3, "t"), codeInvalidRequest},
	} {
		if e := alter(x.req); e != x.want {
			t.Errorf("%s: code %d, want %d", name, e, x.want)
		}
	}
}

// Without an authorizer, a request for the authorized operations returns all operations.
func TestAuthorizedOperations(t *testing.T) {
	_, n, addr := start(t)
	n.add("t", 1)
	c := dial(t, addr)
	for _, asked := range []bool{false, true} {
		topic, cluster := int32(math.MinInt32), int32(math.MinInt32)
		if asked {
			topic, cluster = 3576, 8096 // as Apache Kafka answers
		}
		md := kmsg.NewPtrMetadataRequest()
		md.Version, md.IncludeClusterAuthorizedOperations, md.IncludeTopicAuthorizedOperations = 10, asked, asked
		if r := c.ask(md).(*kmsg.MetadataResponse); r.AuthorizedOperations != cluster ||
			r.Topics[0].AuthorizedOperations != topic {
			t.Errorf("metadata: %d and %d, want %d and %d", r.AuthorizedOperations, r.Topics[0].AuthorizedOperations,
				cluster, topic)
		}
		dc := kmsg.NewPtrDescribeClusterRequest()
		dc.IncludeClusterAuthorizedOperations = asked
		if r := c.ask(dc).(*kmsg.DescribeClusterResponse); r.ClusterAuthorizedOperations != cluster {
			t.Errorf("cluster: %d, want %d", r.ClusterAuthorizedOperations, cluster)
		}
	}
}

// The Java client also reads the configs from a validate-only response.
func TestCreateTopicsTellsConfigs(t *testing.T) {
	_, n, addr := start(t)
	c := dial(t, addr)
	req := request[*kmsg.CreateTopicsRequest](n.add("t", 1))
	for _, only := range []bool{true, false} {
		req.Version, req.ValidateOnly = 7, only
		r := c.ask(req).(*kmsg.CreateTopicsResponse).Topics[0]
		if r.ErrorCode != 0 || len(r.Configs) != 1 || r.Configs[0].Name != "retention.ms" {
			t.Errorf("validate only = %v: %+v", only, r)
		}
	}
}

func TestCreatePartitionsWhere(t *testing.T) {
	_, n, addr := start(t)
	topic := n.add("t", 1)
	c := dial(t, addr)
	ask := func(total int32, to ...int32) code {
		req := kmsg.NewPtrCreatePartitionsRequest()
		rt := kmsg.NewCreatePartitionsRequestTopic()
		rt.Topic, rt.Count = "t", total
		for _, b := range to {
			rt.Assignment = append(rt.Assignment, kmsg.CreatePartitionsRequestTopicAssignment{Replicas: []int32{b}})
		}
		req.Topics, req.TimeoutMillis = append(req.Topics, rt), 1000
		return code(c.ask(req).(*kmsg.CreatePartitionsResponse).Topics[0].ErrorCode)
	}
	if e := ask(3, 3); e != codeInvalidReplicas {
		t.Errorf("assignment for one of two new partitions: code %d", e)
	}
	e := ask(3, 3, 1)
	n.mu.Lock()
	defer n.mu.Unlock()
	if e != codeNone || !slices.Equal(topic.view().Partitions[1].Replicas, []ids.NodeID{3}) {
		t.Errorf("code %d, %+v", e, topic.view().Partitions)
	}
}

// TestTimesListed checks that a batch with invalid timestamps is rejected with a list of the offending records, and
// that every record is checked if there is a limit on old timestamps.
func TestTimesListed(t *testing.T) {
	now := atomic.Int64{}
	now.Store(10_000)
	_, n, addr := start(t, func(c *Config) { c.NowMS = now.Load })
	topic := n.add("t", 1)
	c := dial(t, addr)
	send := func() (code, []int32) {
		e, p := code1(t, c.ask(produceTo(9, topic, 0, -1, batch(5, 1, -1, -1, -1)))) // 1,000 to 1,004 ms
		var places []int32
		for _, r := range p.ErrorRecords {
			places = append(places, r.RelativeOffset)
		}
		return e, places
	}
	for _, x := range []struct {
		now, future, past int64
		want              []int32
	}{
		{10_000, 5000, math.MaxInt64, nil}, {500, 502, 0, []int32{3, 4}}, {2000, 0, 998, []int32{0, 1}},
		{2000, 0, 1000, nil},
	} {
		now.Store(x.now)
		topic.parts[0].change(func(s *partition.Settings) { s.FutureMS, s.PastMS = x.future, x.past })
		e, got := send()
		if !slices.Equal(got, x.want) || (e == codeInvalidTimestamp) != (x.want != nil) {
			t.Errorf("at %d, %d ahead, %d behind: code %d, records %v, want %v", x.now, x.future, x.past, e, got,
				x.want)
		}
	}
}
