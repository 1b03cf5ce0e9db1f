package kafka

import (
	"context"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// IncrementalAlterConfigs (44): versions 0-1.
//
// Behaviour follows ConfigAdminManager.preprocess and ConfigurationControlManager.incrementalAlterConfigs of Kafka 4.0.
// Each operation (SET, DELETE, APPEND or SUBTRACT) applies to one config key of a topic, broker or consumer group. Each
// resource changes atomically. Deleting an unset key succeeds.
//
// An unknown key or an out-of-range value is INVALID_CONFIG for a topic and INVALID_REQUEST for a broker.
// INVALID_REQUEST is also returned for a duplicate key or resource, an unknown operation, a SET without a value, an
// empty topic name, the id of a different broker, and an unsupported resource type.
var shapeIncrementalAlterConfigs = []field{
	array("Resources", i8("ResourceType"), text("ResourceName"),
		array("Configs", text("Name"), i8("Op"), nullText("Value"))),
	boolean("ValidateOnly"),
}

func handleIncrementalAlterConfigs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.IncrementalAlterConfigsRequest)
	resp := req.ResponseKind().(*kmsg.IncrementalAlterConfigsResponse)
	resp.Resources = c.alterConfigs(req.Resources, false, req.ValidateOnly)
	return resp
}

// AlterConfigs converts its request and its response from and to these types.
type (
	configChange = kmsg.IncrementalAlterConfigsRequestResource
	configResult = kmsg.IncrementalAlterConfigsResponseResource
)

// alterConfigs changes each resource in turn. If replace is true, it also deletes the keys that a change does not list.
func (c *conn) alterConfigs(changes []configChange, replace, validate bool) (results []configResult) {
	ctx, cancel := c.deadline(-1)
	defer cancel()
	times := map[resource]int{}
	for _, q := range changes {
		times[resource{int8(q.ResourceType), q.ResourceName}]++
	}
	for _, q := range changes {
		on := resource{int8(q.ResourceType), q.ResourceName}
		ops := make([]ConfigOp, len(q.Configs))
		for i, config := range q.Configs {
			ops[i] = ConfigOp{Name: config.Name, Op: int8(config.Op), Value: config.Value}
		}
		if replace {
			ops = append(ops, on.deleteOthers(c.srv.cfg.Backend, ops)...)
		}
		err := on.alter(ctx, c, ops, times[on], validate)
		results = append(results, configResult{ResourceType: q.ResourceType, ResourceName: q.ResourceName,
			ErrorCode: c.fail(codeOf(err)), ErrorMessage: message(err)})
	}
	return results
}

// resource identifies the topic, broker or consumer group whose configs a request changes.
type resource struct {
	kind int8
	name string
}

// alter applies the config changes to the resource. The integer argument is how often the request lists the resource.
func (r resource) alter(ctx context.Context, c *conn, ops []ConfigOp, times int, validate bool) error {
	if err := c.wr.grant.onResource(r); err != nil {
		return err
	}
	if times > 1 {
		return fmt.Errorf("%w: resource %q is listed more than once", ErrInvalidRequest, r.name)
	}
	names := make(map[string]struct{}, len(ops))
	for _, op := range ops {
		names[op.Name] = struct{}{}
		switch {
		case op.Op < opSet || op.Op > opSubtract:
			return fmt.Errorf("%w: unknown operation %d on config key %q", ErrInvalidRequest, op.Op, op.Name)
		case op.Op != opDelete && op.Value == nil:
			return fmt.Errorf("%w: config key %q has no value", ErrInvalidRequest, op.Name)
		}
	}
	if len(names) < len(ops) {
		return fmt.Errorf("%w: a config key is listed more than once", ErrInvalidRequest)
	}
	switch b := c.srv.cfg.Backend; r.kind {
	case resourceTopic:
		if r.name == "" {
			return fmt.Errorf("%w: the topic name is empty; set defaults for all topics as broker configs",
				ErrInvalidRequest)
		}
		if !validTopicName(r.name) {
			return fmt.Errorf("%w: %q", ErrInvalidTopic, r.name)
		}
		return b.AlterTopicConfigs(ctx, r.name, ops, validate)
	case resourceBroker:
		node, err := parseBrokerName(r.name)
		if err != nil {
			return err
		}
		return b.AlterBrokerConfigs(ctx, node, ops, validate)
	case resourceGroup:
		if r.name == "" {
			return fmt.Errorf("%w: the group name is empty; set defaults for all groups in the nodes' "+
				"configuration files", ErrInvalidRequest)
		}
		return b.AlterGroupConfigs(ctx, r.name, ops, validate)
	}
	return fmt.Errorf("%w: resource type %d has no configs", ErrInvalidRequest, r.kind)
}
