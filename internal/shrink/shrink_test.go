package shrink

import (
	"reflect"
	"testing"
)

// A map that loses nearly all of its keys is copied a few times, and keeps the other keys.
func TestDelete(t *testing.T) {
	const keys, kept = 4096, 10
	m, peak, copies := map[int]int{}, Peak(0), 0
	for k := range keys {
		m[k] = -k
	}
	for k := kept; k < keys; k++ {
		before := reflect.ValueOf(m).UnsafePointer()
		if Delete(&m, &peak, k); reflect.ValueOf(m).UnsafePointer() != before {
			copies++
		}
	}
	if copies != 4 || len(m) != kept || m[kept-1] != 1-kept {
		t.Errorf("the map was copied %d times, want 4, and is %v", copies, m)
	}
}
