package kafka

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// This file serves the APIs of optional Kafka features that dyno lacks. Each API answers like a Kafka cluster on which
// the feature is disabled, so tools that probe for a feature keep working.

var (
	aclFilter = []field{
		is(kindI8), is(kindNullString), is(kindI8), is(kindNullString), is(kindNullString), is(kindI8), is(kindI8),
	}
	principal = []field{is(kindString), is(kindString)}

	shapeCreateACLs = []field{
		array(is(kindI8), is(kindString), is(kindI8), is(kindString), is(kindString), is(kindI8), is(kindI8)),
	}
	shapeDeleteACLs  = []field{array(aclFilter...)}
	shapeCreateToken = []field{is(kindNullString).from(3), is(kindNullString).from(3), array(principal...), is(kindI64)}
	shapeChangeToken = []field{is(kindBytes), is(kindI64)}
	shapeListTokens  = []field{nullArray(principal...)}
	shapeHandshake   = []field{is(kindString)}
	shapeLogin       = []field{is(kindBytes)}
	shapeUsers       = []field{nullArray(is(kindString))}
	shapeQuotas      = []field{array(is(kindString), is(kindI8), is(kindNullString)), is(kindI8)}

	shapeListTransactions = []field{list(kindString), list(kindI64), is(kindI64).from(1), is(kindNullString).from(2)}
)

// handleACLs answers DescribeAcls (29), CreateAcls (30) and DeleteAcls (31) like a broker without an authorizer.
func handleACLs(c *conn, req kmsg.Request) kmsg.Response {
	resp, e, why := req.ResponseKind(), c.fail(codeSecurityDisabled), new("this broker has no authorizer")
	switch resp := resp.(type) {
	case *kmsg.DescribeACLsResponse:
		resp.ErrorCode, resp.ErrorMessage = e, why
	case *kmsg.CreateACLsResponse:
		result := []kmsg.CreateACLsResponseResult{{ErrorCode: e, ErrorMessage: why}}
		resp.Results = slices.Repeat(result, len(req.(*kmsg.CreateACLsRequest).Creations))
	case *kmsg.DeleteACLsResponse:
		result := []kmsg.DeleteACLsResponseResult{{ErrorCode: e, ErrorMessage: why}}
		resp.Results = slices.Repeat(result, len(req.(*kmsg.DeleteACLsRequest).Filters))
	}
	return resp
}

// handleTokens rejects the delegation token APIs (keys 38 to 41), as Kafka does on an unauthenticated connection.
func handleTokens(c *conn, req kmsg.Request) kmsg.Response {
	resp, e := req.ResponseKind(), c.fail(codeTokenNotAllowed)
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

// handleSASL answers SaslHandshake (17) and SaslAuthenticate (36) like a listener without SASL.
func handleSASL(c *conn, req kmsg.Request) kmsg.Response {
	resp, e := req.ResponseKind(), c.fail(codeIllegalSASLState)
	switch resp := resp.(type) {
	case *kmsg.SASLHandshakeResponse:
		resp.ErrorCode = e
	case *kmsg.SASLAuthenticateResponse:
		resp.ErrorCode, resp.ErrorMessage = e, new("this listener does not use SASL")
	}
	return resp
}

// handleUsers answers DescribeUserScramCredentials (50) by reporting that no user exists.
func handleUsers(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.DescribeUserSCRAMCredentialsRequest)
	resp := req.ResponseKind().(*kmsg.DescribeUserSCRAMCredentialsResponse)
	indexes := map[string]int{}
	for _, user := range req.Users {
		if i, repeated := indexes[user.Name]; repeated {
			resp.Results[i].ErrorCode = c.fail(codeDuplicateResource)
			continue
		}
		indexes[user.Name] = len(resp.Results)
		resp.Results = append(resp.Results,
			kmsg.DescribeUserSCRAMCredentialsResponseResult{User: user.Name, ErrorCode: c.fail(codeResourceNotFound)})
	}
	return resp
}

// handleQuotas answers DescribeClientQuotas (48) with an empty list. A null list would indicate an error.
func handleQuotas(_ *conn, req kmsg.Request) kmsg.Response {
	resp := req.ResponseKind().(*kmsg.DescribeClientQuotasResponse)
	resp.Entries = []kmsg.DescribeClientQuotasResponseEntry{}
	return resp
}

var transactionStates = []string{
	"Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort", "Dead", "PrepareEpochFence",
}

// handleListTransactions answers ListTransactions (66) with an empty list of transactions.
func handleListTransactions(_ *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ListTransactionsRequest)
	resp := req.ResponseKind().(*kmsg.ListTransactionsResponse)
	resp.UnknownStateFilters = slices.DeleteFunc(req.StateFilters, func(state string) bool {
		return slices.Contains(transactionStates, state)
	})
	return resp
}
