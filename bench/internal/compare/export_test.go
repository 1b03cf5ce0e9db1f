package compare

import "testing"

// CountSyncs replaces sync(2) with a counter for the duration of a test.
func CountSyncs(t *testing.T) *int {
	count, old := new(int), syncAll
	syncAll = func() { *count++ }
	t.Cleanup(func() { syncAll = old })
	return count
}
