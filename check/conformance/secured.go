package conformance

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

var (
	// securedFiles lists the scripts that run on a secured cluster, which has one node and enforces ACLs.
	securedFiles = set(`rights security`)
	// users lists the clients that log in to a secured cluster. All users have the same password.
	users = set(`none other part full`)
)

const password = "secret"

// dialAs connects a script's client to a node. A user logs in with PLAIN. The client "raw" leaves the login
// to the script.
func (c *cluster) dialAs(node int32, client string) (*conn, error) {
	if !users[client] && client != "raw" {
		return c.dial(c.brokers[node-1], client)
	}
	nc, err := c.dial(c.sasl, client)
	if err != nil || !users[client] {
		return nc, err
	}
	_, err = roundTrip[*kmsg.SASLHandshakeResponse](nc, &kmsg.SASLHandshakeRequest{Version: 1, Mechanism: "PLAIN"})
	if err == nil {
		var r *kmsg.SASLAuthenticateResponse
		login := &kmsg.SASLAuthenticateRequest{SASLAuthBytes: []byte("\x00" + client + "\x00" + password)}
		if r, err = roundTrip[*kmsg.SASLAuthenticateResponse](nc, login); err == nil {
			err = kerr.ErrorForCode(r.ErrorCode)
		}
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("failed to log in as %s: %w", client, err), nc.Close())
	}
	return nc, nil
}

// aclBody returns the body of the CreateACLs request for the words of an "allow" or "deny" step.
func aclBody(words []string) (string, error) {
	permission, err := kmsg.ParseACLPermissionType(words[0])
	user, host, _ := strings.Cut(words[1], "@")
	var acls []string
	for _, resource := range words[3:] {
		typeName, name, _ := strings.Cut(resource, ":")
		kind, kindErr := kmsg.ParseACLResourceType(typeName)
		pattern := kmsg.ACLResourcePatternTypeLiteral
		if prefix, ok := strings.CutSuffix(name, "*"); ok && prefix != "" {
			name, pattern = prefix, kmsg.ACLResourcePatternTypePrefixed
		}
		for opName := range strings.SplitSeq(words[2], ",") {
			op, opErr := kmsg.ParseACLOperation(opName)
			err = errors.Join(err, kindErr, opErr)
			acls = append(acls, fmt.Sprintf("{ResourceType: %d, ResourceName: %q, ResourcePatternType: %d, "+
				"Principal: %q, Host: %q, Operation: %d, PermissionType: %d}",
				kind, cmp.Or(name, "kafka-cluster"), pattern, "User:"+user, cmp.Or(host, "*"), op, permission))
		}
	}
	return "{Creations: [" + strings.Join(acls, ", ") + "]}", err
}

// deleteACLs is the first step of every scenario on a secured cluster.
var deleteACLs = &step{text: "delete all ACLs", client: "a", api: "DeleteACLs", version: -1,
	body: "{Filters: [{ResourceType: 1, ResourcePatternType: 1, Operation: 1, PermissionType: 1}]}"}
