package kafka

import (
	"fmt"
	"slices"
	"strconv"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
	"dyno/internal/access"
)

// DescribeConfigs (32): versions 1-4.
//
// Behaviour follows ConfigHelper.describeConfigs of Kafka 4.0. A resource is a topic, this broker or a consumer group.
// The response lists every config key of the resource with its effective value, source and type. Documentation and
// synonyms are included on request. A non-empty list of names filters the keys, and unknown names are ignored. Secret
// values are null.
//
// An unknown topic is UNKNOWN_TOPIC_OR_PARTITION, and an invalid topic name is INVALID_TOPIC_EXCEPTION. The error is
// INVALID_REQUEST for an unsupported resource type, for the id of a different broker, and for a broker name that is not
// a number.
//
// Differs from Kafka: if a request lists a resource more than once, only the first occurrence is answered.
var shapeDescribeConfigs = []field{
	array("Resources", i8("ResourceType"), text("ResourceName"), nullList("ConfigNames", kindString)),
	boolean("IncludeSynonyms"), boolean("IncludeDocumentation").from(3),
}

// Resource types that have configs. Source: Kafka's ConfigResource.Type.
const (
	resourceTopic  = 2
	resourceBroker = 4
	resourceGroup  = 32
)

func handleDescribeConfigs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeConfigsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeConfigsResponse)
	named := newSeen()
	for i := range req.Resources {
		q := &req.Resources[i]
		if !named.first(q.ResourceName, int32(q.ResourceType)) {
			continue
		}
		rr := kmsg.NewDescribeConfigsResponseResource()
		rr.ResourceType, rr.ResourceName = q.ResourceType, q.ResourceName
		var entries []ConfigEntry
		err := c.wr.grant.onResource(resource{int8(q.ResourceType), q.ResourceName})
		if err == nil {
			entries, err = configsOf(c.srv.cfg.Backend, int8(q.ResourceType), q.ResourceName)
		}
		rr.ErrorCode, rr.ErrorMessage = c.fail(codeOf(err)), message(err)
		for j := range entries {
			if len(q.ConfigNames) == 0 || slices.Contains(q.ConfigNames, entries[j].Name) {
				rr.Configs = append(rr.Configs, describe(&entries[j], req))
			}
		}
		resp.Resources = append(resp.Resources, rr)
	}
	return resp
}

// onResource returns an error unless the request may use the configs of a resource.
func (g *grant) onResource(r resource) error {
	switch {
	case r.kind == resourceTopic && !g.allows(access.Topic, r.name):
		return errTopicDenied
	case r.kind == resourceGroup && !g.allows(access.Group, r.name):
		return errGroupDenied
	case r.kind != resourceTopic && r.kind != resourceGroup:
		return g.onCluster()
	}
	return nil
}

func configsOf(b Backend, kind int8, name string) ([]ConfigEntry, error) {
	switch kind {
	case resourceTopic:
		if !validTopicName(name) {
			return nil, fmt.Errorf("%w: %q", ErrInvalidTopic, name)
		}
		return b.TopicConfigs(name)
	case resourceBroker:
		node, err := parseBrokerName(name)
		if err != nil {
			return nil, err
		}
		return b.BrokerConfigs(node)
	case resourceGroup:
		if name == "" {
			return nil, fmt.Errorf("%w: the group name is empty", ErrInvalidRequest)
		}
		return b.GroupConfigs(name), nil
	}
	return nil, fmt.Errorf("%w: resource type %d has no configs", ErrInvalidRequest, kind)
}

// parseBrokerName parses the name of a broker resource, which is the broker's id. An empty name stands for the defaults
// of all brokers and is returned as node 0.
func parseBrokerName(s string) (ids.NodeID, error) {
	if s == "" {
		return 0, nil
	}
	n, err := strconv.ParseInt(s, 10, 32)
	if err != nil || n <= 0 {
		return 0, fmt.Errorf("%w: broker name %q is not a valid broker id", ErrInvalidRequest, s)
	}
	return ids.NodeID(n), nil
}

func describe(e *ConfigEntry, req *kmsg.DescribeConfigsRequest) kmsg.DescribeConfigsResponseResourceConfig {
	rc := kmsg.NewDescribeConfigsResponseResourceConfig()
	rc.Name = e.Name
	rc.Value = e.visibleValue()
	rc.ReadOnly = e.ReadOnly
	rc.Source = kmsg.ConfigSource(e.Source)
	rc.IsSensitive = e.Secret
	rc.IsDefault = e.Source == SourceDefault
	rc.ConfigType = kmsg.ConfigType(e.Type)
	if req.IncludeDocumentation {
		rc.Documentation = orNull(e.Doc)
	}
	for i := range e.Synonyms {
		if !req.IncludeSynonyms {
			break
		}
		from := &e.Synonyms[i]
		s := kmsg.NewDescribeConfigsResponseResourceConfigConfigSynonym()
		s.Name, s.Source = from.Name, kmsg.ConfigSource(from.Source)
		if !e.Secret {
			s.Value = &from.Value
		}
		rc.ConfigSynonyms = append(rc.ConfigSynonyms, s)
	}
	return rc
}
