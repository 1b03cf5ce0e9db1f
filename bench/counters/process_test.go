package counters

import (
	"errors"
	"testing"
)

func TestOnlyACrashIsTheBrokersFault(t *testing.T) {
	for stderr, want := range map[string]bool{
		"a log line\npanic: runtime error: invalid memory address": true,
		"fatal error: sync: unlock of unlocked mutex":              true,
		"fatal error: runtime: out of memory":                      false,
		"unknown command":                                          false,
	} {
		_, err := Run(t.Context(), []string{"sh", "-c", `echo "$0" >&2; exit 2`, stderr})
		if !errors.Is(err, ErrReplay) || errors.Is(err, ErrWorkload) != want {
			t.Errorf("%q: %v", stderr, err)
		}
	}
}
