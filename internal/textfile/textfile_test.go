package textfile

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"
)

// wideBytes encodes text as little-endian or big-endian UTF-16.
func wideBytes(text string, lowFirst bool) []byte {
	var out []byte
	for _, u := range utf16.Encode([]rune(text)) {
		low, high := byte(u), byte(u>>8)
		if lowFirst {
			out = append(out, low, high)
		} else {
			out = append(out, high, low)
		}
	}
	return out
}

func TestText(t *testing.T) {
	const want = "rack: Köln 🚀\nrate: 5\n"
	for name, raw := range map[string][]byte{
		"plain":               []byte(want),
		"marked":              []byte("\uFEFF" + want),
		"joined":              []byte("\uFEFFrack: Köln 🚀\n\uFEFFrate: 5\n"),
		"Windows":             []byte("\uFEFFrack: Köln 🚀\r\nrate: 5\r\n"),
		"old Mac":             []byte("rack: Köln 🚀\rrate: 5\r"),
		"DOS":                 []byte("rack: Köln 🚀\r\nrate: 5\r\n\x1a"),
		"UTF-16 LE":           wideBytes("\uFEFF"+want, true),
		"UTF-16 BE":           wideBytes("\uFEFF"+want, false),
		"UTF-16 LE, unmarked": wideBytes(want, true),
		"UTF-16 BE, unmarked": wideBytes(want, false),
	} {
		if got, err := Text(raw); got != want || err != nil {
			t.Errorf("%s: %q, %v", name, got, err)
		}
	}
	for text, cause := range map[string]string{
		"a\nrack: K\xf6ln\n":                       "line 2 contains the byte 0xF6",
		"a\nb\x00c\n":                              "line 2 contains a zero byte",
		"\xff\xfe\x00\x00a\x00\x00\x00":            "UTF-32",
		"\xff\xfea\x00b":                           "middle of a character",
		string(wideBytes("\uFEFFa\nb\x00c", true)): "line 2 is invalid",
	} {
		if got, err := Text([]byte(text)); !errors.Is(err, ErrEncoding) || !strings.Contains(err.Error(), cause) {
			t.Errorf("%q: %q, %v; want %s", text, got, err, cause)
		}
	}
}

func write(t *testing.T, raw []byte) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(path, raw, 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestSecret(t *testing.T) {
	for raw, want := range map[string]string{
		"hunter2": "hunter2", "hunter2\n": "hunter2", "\uFEFFhunter2\r\n\r\n": "hunter2", "hunter2 \r\n": "hunter2",
		" two words ": " two words ", string(wideBytes("\uFEFFpäss\r\n", true)): "päss", "0123\n": "0123",
	} {
		if got, err := Secret(write(t, []byte(raw))); got != want || err != nil {
			t.Errorf("%q: %q, %v; want %q", raw, got, err, want)
		}
	}
	for raw, cause := range map[string]string{
		"": "empty", " \n": "empty", "hunter2\nhunter3\n": "several lines", "hunter\xe9": "not saved as UTF-8",
	} {
		path := write(t, []byte(raw))
		if got, err := Secret(path); err == nil || !strings.Contains(err.Error(), cause) ||
			strings.ContainsAny(err.Error(), "2") || strings.Contains(err.Error(), "E9") ||
			strings.Contains(err.Error(), path) {
			t.Errorf("%q: %q, %v; want %s and no secret", raw, got, err, cause)
		}
	}
	if _, err := Secret("hunter2"); !errors.Is(err, os.ErrNotExist) || strings.Contains(err.Error(), "hunter2") {
		t.Errorf("a secret in place of its file: %v", err)
	}
}
