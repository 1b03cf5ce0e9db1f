package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AlterConfigs (33): versions 0-2.
//
// Behaviour follows ConfigurationControlManager.legacyAlterConfigs of Kafka 4.0. The request replaces all configs of a
// topic or broker, so keys that it does not list are deleted. Two clients that read, modify and write can therefore
// undo each other's changes. IncrementalAlterConfigs supersedes this API and has the same errors.
//
// Differs from Kafka: the config restore.source is never deleted implicitly. A client that does not know this key
// therefore cannot accidentally open a partly restored topic to other clients.
var shapeAlterConfigs = []field{
	array("Resources", i8("ResourceType"), text("ResourceName"), array("Configs", text("Name"), nullText("Value"))),
	boolean("ValidateOnly"),
}

func handleAlterConfigs(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.AlterConfigsRequest)
	resp := req.ResponseKind().(*kmsg.AlterConfigsResponse)
	changes := make([]configChange, len(req.Resources))
	for i, q := range req.Resources {
		changes[i].ResourceType, changes[i].ResourceName = q.ResourceType, q.ResourceName
		for _, config := range q.Configs {
			changes[i].Configs = append(changes[i].Configs,
				kmsg.IncrementalAlterConfigsRequestResourceConfig{Name: config.Name, Op: opSet, Value: config.Value})
		}
	}
	for _, result := range c.alterConfigs(changes, true, req.ValidateOnly) {
		resp.Resources = append(resp.Resources, kmsg.AlterConfigsResponseResource(result))
	}
	return resp
}

// deleteOthers returns a delete operation for each config that is set on the resource itself and that ops does not
// mention. If the resource's configs cannot be read, it returns nothing and leaves resource.alter to report the error.
func (r resource) deleteOthers(b Backend, ops []ConfigOp) (out []ConfigOp) {
	own := []ConfigSource{SourceTopic, SourceBroker, SourceGroup}
	if r.name == "" {
		own = []ConfigSource{SourceAllBrokers}
	}
	entries, _ := configsOf(b, r.kind, r.name)
	for _, e := range entries {
		if slices.Contains(own, e.Source) && e.Name != "restore.source" &&
			!slices.ContainsFunc(ops, func(op ConfigOp) bool { return op.Name == e.Name }) {
			out = append(out, ConfigOp{Name: e.Name, Op: opDelete})
		}
	}
	return out
}
