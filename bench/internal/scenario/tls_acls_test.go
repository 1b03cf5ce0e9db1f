package scenario

import (
	"fmt"
	"testing"
)

func TestACLsAreDistinct(t *testing.T) {
	distinct, ofUser := map[string]bool{}, 0
	for _, acl := range aclList() {
		distinct[fmt.Sprint(acl)] = true
		if acl.Principal == "User:"+loadUser {
			ofUser++
		}
	}
	if len(distinct) != ACLs || ofUser != ACLs/2 {
		t.Errorf("%d distinct ACLs, of which %d name the user of the load", len(distinct), ofUser)
	}
}
