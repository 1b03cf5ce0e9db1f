package loadgen

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// writeFiles creates files in a new directory, and returns the directory.
func writeFiles(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, content := range files {
		path := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700),
			os.WriteFile(path, []byte(content), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestSampleFiles(t *testing.T) {
	t.Chdir(writeFiles(t, map[string]string{
		"lines":    "\uFEFF{\"a\": \"ö\"}\r\n\r\n \t\n b \rc",
		"binary/2": "\xff\x00\r\n", "binary/1": "\uFEFFx\n", "binary/.hidden": "no", "binary/..data/1": "no",
		"headers": `{"b": "x,\"y\"", "a": 1.50, "b": true, "n": null, "e": ""}` + "\n{}\n",
	}))
	var w Workload
	if err := (SampleFiles{}).AddTo(&w); err != nil || w.Samples != nil {
		t.Fatalf("without files: %v, %v", w.Samples, err)
	}
	if err := (SampleFiles{Values: "lines", Keys: "binary"}).AddTo(&w); err != nil {
		t.Fatal(err)
	}
	earlier := w
	if err := (SampleFiles{Headers: "headers"}).AddTo(&w); err != nil || earlier.Samples.Headers != nil {
		t.Fatalf("a copy of the workload got the headers %v: %v", earlier.Samples.Headers, err)
	}
	const want = `{["{\"a\": \"ö\"}" " b " "c"] [] ["\ufeffx\n" "\xff\x00\r\n"] ` +
		`[[{"b" "x,\"y\""} {"a" "1.50"} {"b" "true"} {"n" ""} {"e" ""}] []] ` +
		`map["binary":"binary" "headers":"headers" "lines":"lines"]}`
	if got := fmt.Sprintf("%q", *w.Samples); got != want {
		t.Fatalf("got  %s\nwant %s", got, want)
	}
	if h := w.Samples.Headers[0]; h[3].Value != nil || h[4].Value == nil {
		t.Errorf("null and the empty string are not distinguished: %#v", h)
	}
}

func TestBadSampleFiles(t *testing.T) {
	t.Chdir(writeFiles(t, map[string]string{
		"empty": "", "blank": "\uFEFF\r\n \n", "binary": "a\nb\x00c\n", "latin": "a\nK\xf6ln\n",
		"pretty": "[\n  {\"a\": 1}\n]\n", "many": strings.Repeat("\r", sampleLinesMax+1),
		"long": "a\n" + strings.Repeat("b", recordBytesMax+1), "huge": "",
		"none/.hidden": "a", "nested/a/b": "c", "hollow/a": "", "large/a": "", "heavy/a": "", "heavy/b": "",
		"piped/a": "a", "pairs": "{}\na=b\n", "two": "{} {}\n", "deep": `{"a": {}}`, "reserved": `{"dyno": "1"}`,
	}))
	if err := errors.Join(os.Truncate("huge", 1<<40), os.Truncate("large/a", recordBytesMax+1),
		os.Truncate("heavy/a", SampleBytesMax/2), os.Truncate("heavy/b", SampleBytesMax/2+1),
		syscall.Mkfifo("pipe", 0o600), syscall.Mkfifo("piped/b", 0o600)); err != nil {
		t.Fatal(err)
	}
	for files, part := range map[SampleFiles]string{
		{Values: "missing"}:   "values-from: stat missing: no such file",
		{Keys: "empty"}:       "keys-from: empty is empty",
		{Values: "blank"}:     "blank is empty",
		{Values: "binary"}:    "not a text file; to send bytes unchanged, name a directory",
		{Values: "latin"}:     "line 2 contains the byte 0xF6",
		{Values: "pretty"}:    "pretty:1: this JSON spans several lines",
		{Values: "many"}:      "many has more than 4000000 lines",
		{Values: "long"}:      "long:2: the sample exceeds the limit of 16 MiB",
		{Values: "huge"}:      "huge: the samples exceed the limit of 256 MiB",
		{Values: "pipe"}:      "pipe is a pipe",
		{Values: "none"}:      "the directory none is empty",
		{Values: "nested"}:    "nested/a is a directory",
		{Values: "hollow"}:    "hollow/a is empty",
		{Values: "large"}:     "large/a: the sample exceeds",
		{Values: "heavy"}:     "heavy: the samples exceed",
		{Values: "piped"}:     "piped/b is a pipe",
		{Headers: "nested"}:   "headers-from: nested is a directory",
		{Headers: "pairs"}:    "pairs:2: want one JSON object per line",
		{Headers: "two"}:      "two:1: want one JSON object per line",
		{Headers: "deep"}:     `header "a": want a string`,
		{Headers: "reserved"}: "reserved for verification",
	} {
		if err := files.AddTo(&Workload{}); !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), part) {
			t.Errorf("%+v: %v, want %s", files, err, part)
		}
	}
}
