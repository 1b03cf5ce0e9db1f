package fleet

import (
	"strings"
	"testing"
)

func TestCheckName(t *testing.T) {
	for name, valid := range map[string]bool{
		"ann@host-1.example:22": true, strings.Repeat("é", 253): true,
		"": false, "-a": false, "a b": false, "a\n": false, strings.Repeat("a", 254): false,
	} {
		if err := CheckName(name); (err == nil) != valid {
			t.Errorf("%q: got %v, want valid=%t", name, err, valid)
		}
	}
}
