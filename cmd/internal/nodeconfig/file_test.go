package nodeconfig

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"dyno/engine"
)

// TestCatchUpLimit checks that an omitted key selects the default, that 0 means unlimited, and that a negative value
// stays invalid, so that the engine rejects it.
func TestCatchUpLimit(t *testing.T) {
	for text, want := range map[string]int64{
		"limits: {}": 0, "limits: {catch_up_bytes_per_second: 0}": engine.NoLimit,
		"limits: {catch_up_bytes_per_second: 1000}": 1000, "limits: {catch_up_bytes_per_second: -1}": -2,
	} {
		name := filepath.Join(t.TempDir(), "node.yaml")
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		f, err := Read(name)
		if err != nil {
			t.Fatal(err)
		}
		if c, err := f.EngineConfig(nil); err != nil || c.Limits.CatchUpBytesPerSecond != want {
			t.Errorf("%s: %d, %v; want %d", text, c.Limits.CatchUpBytesPerSecond, err, want)
		}
	}
}

// TestNodeFileRoundTrip checks that Read returns what Write stored, even for strings that look like other YAML types.
func TestNodeFileRoundTrip(t *testing.T) {
	path := filepath.Join(t.TempDir(), "node.yaml")
	for _, text := range []string{
		"0123", "1e3", "0x10", "true", "null", "~", "1_000", "a: b", "# c", " d ", "ö", "", "-", "'", "2026-01-01",
		"a\nb", "*", "---",
	} {
		f := File{NodeID: 1, Data: text, Rack: text, Peers: []Peer{{1, text}}}
		f.Broker = map[string]string{"broker.rack": text}
		f.WAL.SegmentBytes, f.Gossip.NewsInterval = 1<<40, 90*time.Second
		if err := f.Write(path); err != nil {
			t.Fatal(err)
		}
		if again, err := Read(path); err != nil {
			t.Errorf("%q: %v", text, err)
		} else if fmt.Sprintf("%+v", again) != fmt.Sprintf("%+v", f) {
			t.Errorf("%q: %+v became %+v", text, f, again)
		}
	}
}
