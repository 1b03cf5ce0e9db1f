package api_test

import (
	"strings"
	"testing"
)

// constant is an exported constant: today's value, and the value at the recorded commit.
type constant struct {
	name        string
	today, then any
}

var constants []constant

// TestConstants: each constant has the type and value that it had. A constant that names the newest version of
// something, such as metadata.LevelNewest, keeps that meaning by rising, and must never fall.
func TestConstants(t *testing.T) {
	if len(constants) == 0 {
		t.Fatal("no constants to compare")
	}
	for _, c := range constants {
		if today, ok := c.today.(int); ok && strings.HasSuffix(c.name, "Newest") && today > c.then.(int) {
			continue
		}
		if c.today != c.then {
			t.Errorf("%s is %v (%T): programs know it as %v (%T)", c.name, c.today, c.today, c.then, c.then)
		}
	}
}
