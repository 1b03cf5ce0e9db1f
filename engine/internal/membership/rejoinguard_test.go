package membership

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"dyno/engine/ids"
	"dyno/engine/internal/metastore/metatest"
)

// A new directory has the id 2, and the real node 2 is down.
func TestNodeThatIsDownCountsAsNoCopy(t *testing.T) {
	n := metatest.Start(t, "", "", "", "", "")
	n.Topic("t", []ids.NodeID{1, 2, 3}, []ids.NodeID{3, 4, 5})
	n.Topic("pair", []ids.NodeID{2, 4})
	for _, c := range []struct {
		down []ids.NodeID
		want string
	}{
		{[]ids.NodeID{2}, "<nil>"},
		{[]ids.NodeID{2, 4}, "<nil>"}, // metadata.Readmit refuses that for good, because of the pair
		{[]ids.NodeID{2, 3}, "t/0 has no majority without node 2 while the nodes [3] are down"},
	} {
		err := checkSpared(n.Meta.Image(), 2, func(node ids.NodeID) bool { return !slices.Contains(c.down, node) })
		if !strings.HasPrefix(fmt.Sprint(err), c.want) {
			t.Errorf("with the nodes %v down: got %v, want %s", c.down, err, c.want)
		}
	}
}
