package api_test

import (
	"strings"
	"testing"
)

// constant holds the current value of an exported constant and its value at the recorded commit.
type constant struct {
	name        string
	today, then any
}

var constants []constant

// TestConstants checks that each constant keeps its type and value. A constant that names the newest version of
// something, such as metadata.LevelNewest, may increase but must never decrease.
func TestConstants(t *testing.T) {
	if len(constants) == 0 {
		t.Fatal("no constants to compare")
	}
	for _, c := range constants {
		if today, ok := c.today.(int); ok && strings.HasSuffix(c.name, "Newest") && today > c.then.(int) {
			continue
		}
		if c.today != c.then {
			t.Errorf("%s is %v (%T), but existing programs expect %v (%T)", c.name, c.today, c.today, c.then, c.then)
		}
	}
}
