package natspeer

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"dyno/loadgen"
)

// Omitted fields get defaults, and validating a configuration again does not change it.
func TestConfigDefaults(t *testing.T) {
	for _, c := range []struct {
		given               Config
		publishers, pending int
	}{
		{Config{}, 8, 2048}, {Config{Publishers: 2}, 2, 8192}, {Config{Streams: 1, Publishers: 8}, 8, 256},
		{Config{SizeBytes: 100}, 8, 4096},
		{Config{SizeBytes: 64 << 10}, 8, 32}, {Config{SizeBytes: 1 << 20}, 8, 32},
		{Config{Streams: 256, Publishers: 1}, 1, pendingMax},
		{Config{ClosedLoop: 64}, 64, 1},
	} {
		got := c.given
		got.Dir = "d"
		err := got.Validate()
		if err != nil || got.Publishers != c.publishers || got.Pending != c.pending || got.Sync != SyncAlways ||
			got.Streams == 0 {
			t.Errorf("%+v became %+v: %v", c.given, got, err)
		}
		again := got
		if err := again.Validate(); err != nil || !reflect.DeepEqual(again, got) {
			t.Errorf("%+v became %+v: %v", got, again, err)
		}
	}
}

func TestConfigRefusals(t *testing.T) {
	for want, c := range map[string]Config{
		"no directory":     {},
		"want always":      {Sync: "often"},
		"want leader":      {Connect: "any"},
		"want counts":      {Verify: "all"},
		"want 1 to 256":    {Streams: 257},
		"at most 1048576":  {SizeBytes: 2 << 20},
		"pending messages": {Pending: pendingMax + 1},
		"omit publishers":  {ClosedLoop: 2, Publishers: 3},
		// one example of the checks that loadgen does
		"would buffer": {SizeBytes: 1 << 20, Publishers: 8, Pending: 256},
	} {
		if want != "no directory" {
			c.Dir = "d"
		}
		if err := c.Validate(); !errors.Is(err, loadgen.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", c, err, want)
		}
	}
}
