package kafka

import (
	"github.com/twmb/franz-go/pkg/kmsg"
)

// ApiVersions (18): versions 0-4.
//
// Behaviour follows RequestContext.parseRequest and KafkaApis.handleApiVersionsRequest of Kafka 4.0. A request of an
// unknown version gets a version 0 response with UNSUPPORTED_VERSION, and its body is ignored. As in Kafka, that
// response lists only the version range of ApiVersions, so that the client asks again and learns the features. A
// cluster without features lists all APIs, which saves the client a round trip. From version 3 the client's software
// name and version must be non-empty and consist of [a-zA-Z0-9.-], or the error is INVALID_REQUEST. The response uses
// the non-flexible header in every version.
//
// The only feature is transaction.version. Clients that know KIP-890 use it to choose the protocol of transactions.
var shapeApiVersions = []field{text("ClientSoftwareName").from(3), text("ClientSoftwareVersion").from(3)}

func handleApiVersions(c *conn, r kmsg.Request) kmsg.Response {
	req := r.(*kmsg.ApiVersionsRequest)
	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	switch {
	case req.Version > apis[keyApiVersions].max:
		resp.Version = 0
		resp.ErrorCode = c.fail(codeUnsupportedVersion)
		if c.srv.noTransactions() == nil {
			resp.ApiKeys = []kmsg.ApiVersionsResponseApiKey{
				{ApiKey: keyApiVersions, MaxVersion: apis[keyApiVersions].max},
			}
			return resp
		}
	case req.Version >= 3 &&
		!(validSoftwareName(req.ClientSoftwareName) && validSoftwareName(req.ClientSoftwareVersion)):
		resp.ErrorCode = c.fail(codeInvalidRequest)
		return resp
	}
	for key := range apis {
		a := &apis[key]
		if a.name == "" {
			continue
		}
		k := kmsg.NewApiVersionsResponseApiKey()
		k.ApiKey = int16(key)
		k.MinVersion = a.min
		k.MaxVersion = a.max
		if key == keyProduce {
			k.MinVersion = 0
		}
		resp.ApiKeys = append(resp.ApiKeys, k)
	}
	if c.srv.noTransactions() == nil {
		const name, version = "transaction.version", 2
		if req.Version >= 4 { // Older clients reject a supported range that begins at 0 (KAFKA-17011).
			resp.SupportedFeatures = []kmsg.ApiVersionsResponseSupportedFeature{{Name: name, MaxVersion: version}}
		}
		resp.FinalizedFeaturesEpoch = 1
		resp.FinalizedFeatures = []kmsg.ApiVersionsResponseFinalizedFeature{
			{Name: name, MinVersionLevel: version, MaxVersionLevel: version},
		}
	}
	return resp
}

// validSoftwareName reports whether s matches the pattern of Kafka's ApiVersionsRequest:
// [a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?
func validSoftwareName(s string) bool {
	if s == "" || !alnum(s[0]) || !alnum(s[len(s)-1]) {
		return false
	}
	for i := range len(s) {
		if !alnum(s[i]) && s[i] != '-' && s[i] != '.' {
			return false
		}
	}
	return true
}

func alnum(c byte) bool {
	lower := c >= 'a' && c <= 'z'
	upper := c >= 'A' && c <= 'Z'
	digit := c >= '0' && c <= '9'
	return lower || upper || digit
}
