package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// DescribeCluster (60): versions 0-2.
//
// Behaviour follows KafkaApis.handleDescribeCluster of Kafka 4.0. The response has the cluster id, the controller and
// the brokers. A client may ask for its authorized operations. From version 2, it may also ask for the fenced brokers.
// A request for controller endpoints is MISMATCHED_ENDPOINT_TYPE, and an unknown endpoint type is
// UNSUPPORTED_ENDPOINT_TYPE.
var shapeDescribeCluster = []field{
	boolean("IncludeClusterAuthorizedOperations"), i8("EndpointType").from(1), boolean("IncludeFencedBrokers").from(2),
}

// Endpoint types. Source: KIP-919.
const (
	endpointBrokers     = 1
	endpointControllers = 2
)

func handleDescribeCluster(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeClusterRequest)
	resp := req.ResponseKind().(*kmsg.DescribeClusterResponse)
	resp.ClusterAuthorizedOperations = noOperations
	if req.IncludeClusterAuthorizedOperations {
		resp.ClusterAuthorizedOperations = c.wr.grant.operations(access.Cluster, access.ClusterName)
	}
	switch {
	case req.Version == 0 || req.EndpointType == endpointBrokers:
	case req.EndpointType == endpointControllers:
		resp.ErrorCode = c.fail(codeEndpointMismatch)
		return resp
	default:
		resp.ErrorCode = c.fail(codeEndpointUnsupported)
		return resp
	}
	cl := c.cluster()
	resp.EndpointType = endpointBrokers
	resp.ClusterID, resp.ControllerID = cl.ID, orNone(cl.Controller)
	for _, b := range cl.Brokers {
		if b.Fenced && !req.IncludeFencedBrokers {
			continue
		}
		rb := kmsg.NewDescribeClusterResponseBroker()
		rb.NodeID = int32(b.ID)
		rb.Host = b.Host
		rb.Port = b.Port
		rb.Rack = orNull(b.Rack)
		rb.IsFenced = b.Fenced
		resp.Brokers = append(resp.Brokers, rb)
	}
	return resp
}
