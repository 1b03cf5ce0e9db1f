package compare

import (
	"errors"
	"strings"
	"testing"

	"dyno/bench/internal/simtime"
)

func TestOnlyAnUnsupportedBaseIsLeftOut(t *testing.T) {
	err := leftOutIfUnsupported(errors.New("abc does not build:\n# dyno/x/probe\na.go:7:4: first\na.go:9:8: second"))
	if !errors.Is(err, simtime.ErrLeftOut) || !strings.HasSuffix(err.Error(), "base commit: a.go:7:4: first") {
		t.Errorf("got %v, want ErrLeftOut with the first error", err)
	}
	full := errors.New("# dyno/x/probe\nlink: no space left on device")
	if err := leftOutIfUnsupported(full); !errors.Is(err, full) {
		t.Errorf("got %v, want %v", err, full)
	}
}
