package metadata

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
)

// deriveIdentity returns the value of Cluster.Identity. A state machine cannot draw random numbers, so the value is a
// hash of the nodes' directory ids, which are random.
func (m *Image) deriveIdentity() string {
	b := fmt.Append(nil, m.Cluster.CreatedMS)
	for _, broker := range m.nodes() {
		b = fmt.Appendf(b, " %d %q", broker.Node, broker.Directory)
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:12])
}
