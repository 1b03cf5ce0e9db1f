package access

import (
	"context"
	"strings"
	"testing"
)

func TestLogChange(t *testing.T) {
	g, acls := newTestGuard(Off), []ACL{topicACL(deny, Read, "t+")}
	users, quotas := NewCredentials("bob", "secret")[:1], []Quota{{Entity{User: Name{Default: true}}, FetchRate, 5}}
	g.LogChange(ann, &Change{AddACLs: acls, SetCredentials: users, SetQuotas: quotas}, nil)
	g.LogChange(ann, &Change{RemoveACLs: acls, RemoveCredentials: users, RemoveQuotas: quotas}, context.Canceled)
	for _, start := range []string{`"access changed" by=User:ann from=10.0.0.1 change="set `,
		`"access change not confirmed" by=User:ann from=10.0.0.1 err="context canceled" change="remove `} {
		for _, end := range []string{
			`ACL" principal=User:ann host=* permission=DENY operation=READ resource=TOPIC pattern=PREFIXED name=t`,
			`password" user=bob mechanism=SCRAM-SHA-256`,
			`quota" user=(default) client_id="" key=consumer_byte_rate rate=5`,
		} {
			if !strings.Contains(g.log.String(), start+end+"\n") {
				t.Errorf("the log lacks %s%s:\n%s", start, end, &g.log)
			}
		}
	}
}
