package compare

import (
	"testing"

	"dyno/bench/internal/kube"
)

// CountSyncs replaces sync(2) with a counter for the duration of a test.
func CountSyncs(t *testing.T) *int {
	count, old := new(int), syncAll
	syncAll = func() { *count++ }
	t.Cleanup(func() { syncAll = old })
	return count
}

// Deploy makes comparisons of images use the given deployment for the duration of a test.
func Deploy(t *testing.T, d deployment) {
	old := openDeployment
	openDeployment = func(kube.Config, func(string)) (deployment, error) { return d, nil }
	t.Cleanup(func() { openDeployment = old })
}
