package setting_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"dyno/internal/setting"
)

func TestCounts(t *testing.T) {
	for text, want := range map[string]int64{"10": 10, "010": 10, "1_000": 1000, "1e6": 1e6, "1k": 1000, "1.5K": 1500,
		"2M": 2e6, " 3 k": 3000, "-1": -1} {
		if got, ok := setting.ParseCount(text); got != want || !ok {
			t.Errorf("%q is %d, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "k", "1.5", "1,000", "1.0001k", "1KB", "1e30k", "NaN"} {
		if got, ok := setting.ParseCount(text); ok {
			t.Errorf("%q is %d", text, got)
		}
	}
}

func TestDurations(t *testing.T) {
	for text, want := range map[string]time.Duration{"90s": 90 * time.Second, "1 m": time.Minute,
		"1.5d": 36 * time.Hour} {
		if got, ok := setting.ParseDuration(text); got != want || !ok {
			t.Errorf("%q is %v, %v", text, got, ok)
		}
	}
	for _, text := range []string{"", "5", "d", "1e9d", "infd"} {
		if got, ok := setting.ParseDuration(text); ok {
			t.Errorf("%q is %v", text, got)
		}
	}
}

// A repeated flag never loses a value in silence.
func TestRepeatedFlags(t *testing.T) {
	var topics string
	var groups, seed int
	table := setting.Table{{Name: "topic", Default: "t", Value: setting.Names(&topics)},
		{Name: "groups", Value: setting.Int(&groups)}, {Name: "seed", Value: setting.Int(&seed)}}
	flags := setting.Flags{"topic": {"a", "b,c"}, "groups": {"1", "2"}, "seed": {"7", "7"}}
	if err := table.ApplyFlags(flags); err != nil || topics != "a,b,c" || groups != 2 {
		t.Errorf("topics %q and %d groups: %v", topics, groups, err)
	}
	if notes := table.Repeated(flags); len(notes) != 1 || !strings.Contains(notes[0], `--groups`) {
		t.Errorf("notes: %q", notes)
	}
}

func TestZero(t *testing.T) {
	s := setting.Setting{Name: "records", Value: setting.Int(new(int)), NoZero: setting.Flag}
	if err := s.Set(setting.Flag, "0k"); fmt.Sprint(err) != "--records 0k: want more than 0" {
		t.Errorf("the flag gives %v", err)
	}
	if err := s.Set(setting.Key, "0"); err != nil {
		t.Errorf("the key gives %v", err)
	}
}
