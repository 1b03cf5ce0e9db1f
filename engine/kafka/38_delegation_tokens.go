package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/access"
)

// This file serves the APIs of optional Kafka features that dyno lacks. Each API answers like a Kafka cluster on which
// the feature is disabled, so tools that probe for a feature keep working.

var (
	principal = []field{text("PrincipalType"), text("PrincipalName")}

	shapeCreateToken = []field{
		nullText("OwnerPrincipalType").from(3), nullText("OwnerPrincipalName").from(3),
		array("Renewers", principal...), i64("MaxLifetimeMillis"),
	}
	shapeRenewToken  = []field{blob("HMAC"), i64("RenewTimeMillis")}
	shapeExpireToken = []field{blob("HMAC"), i64("ExpiryPeriodMillis")}
	shapeListTokens  = []field{nullArray("Owners", principal...)}
)

// handleTokens rejects the delegation token APIs (keys 38 to 41). As in Kafka, only a client that has logged in
// learns that tokens are disabled.
func handleTokens(c *conn, req kmsg.Request) kmsg.Response {
	refusal := codeTokensDisabled
	if c.who.Load().User == access.Anonymous {
		refusal = codeTokenNotAllowed
	}
	resp, e := req.ResponseKind(), c.fail(refusal)
	switch resp := resp.(type) {
	case *kmsg.CreateDelegationTokenResponse:
		resp.ErrorCode = e
	case *kmsg.RenewDelegationTokenResponse:
		resp.ErrorCode = e
	case *kmsg.ExpireDelegationTokenResponse:
		resp.ErrorCode = e
	case *kmsg.DescribeDelegationTokenResponse:
		resp.ErrorCode = e
	}
	return resp
}
