package loadgen

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/internal/textfile"
)

// sampleLinesMax limits the lines of a sample file, because each sample costs memory in addition to its own bytes.
const sampleLinesMax = 4_000_000

var (
	errSampleTooLarge  = fmt.Errorf("the sample exceeds the limit of %d MiB for one record", recordBytesMax>>20)
	errSamplesTooLarge = fmt.Errorf("the samples exceed the limit of %d MiB: use fewer samples", SampleBytesMax>>20)
)

// SampleFiles names the files that hold the user's own record contents. Each path is optional.
type SampleFiles struct {
	// Values and Keys each name a text file with one sample per line, or a directory with one sample per file.
	Values, Keys string
	// Headers names a text file with one JSON object per line. Each object is the set of headers of one record.
	Headers string
}

// AddTo reads the files into w.Samples, and keeps the lists for which no file is named. Text is converted to UTF-8, and
// blank lines are skipped. The files of a directory are read unchanged, in the order of their names. Errors wrap
// ErrUsage.
func (f SampleFiles) AddTo(w *Workload) (err error) {
	if f == (SampleFiles{}) {
		return nil
	}
	s := w.ownSamples()
	maps.Copy(s.Sources, map[string]string{f.Values: f.Values, f.Keys: f.Keys, f.Headers: f.Headers})
	delete(s.Sources, "")
	if f.Values != "" {
		if s.Values, err = readSamples(f.Values); err != nil {
			return usage("values-from: %w", err)
		}
	}
	if f.Keys != "" {
		if s.Keys, err = readSamples(f.Keys); err != nil {
			return usage("keys-from: %w", err)
		}
	}
	if f.Headers != "" {
		if s.Headers, err = readLines(f.Headers, parseHeaders); err != nil {
			return usage("headers-from: %w", err)
		}
	}
	return nil
}

// ownSamples replaces w.Samples with a copy that the caller may change, because copies of a Config share the pointer.
func (w *Workload) ownSamples() *Samples {
	s := *cmp.Or(w.Samples, new(Samples))
	s.Sources = maps.Collect(maps.All(s.Sources))
	w.Samples = &s
	return &s
}

// readSamples reads the lines of a text file or the files of a directory.
func readSamples(path string) ([][]byte, error) {
	if isDirectory(path) {
		return readSampleDirectory(path)
	}
	samples, err := readLines(path, func(line []byte) ([]byte, error) { return line, nil })
	if errors.Is(err, textfile.ErrEncoding) {
		err = fmt.Errorf("%w; to send bytes unchanged, name a directory with one sample per file", err)
	}
	return samples, err
}

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}

// readLines parses each line of a text file that is not blank.
func readLines[T any](path string, parse func(line []byte) (T, error)) (samples []T, err error) {
	raw, err := readRegularFile(path, SampleBytesMax, errSamplesTooLarge)
	if err != nil {
		return nil, err
	}
	if max(bytes.Count(raw, []byte("\n")), bytes.Count(raw, []byte("\r"))) > sampleLinesMax {
		return nil, fmt.Errorf("%s has more than %d lines: use fewer samples", path, sampleLinesMax)
	}
	text, err := textfile.Text(raw)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	number := 0
	for line := range bytes.SplitSeq([]byte(text), []byte("\n")) {
		number++
		switch trimmed := bytes.TrimSpace(line); {
		case len(trimmed) == 0:
			continue
		case len(line) > recordBytesMax:
			return nil, fmt.Errorf("%s:%d: %w", path, number, errSampleTooLarge)
		case len(samples) == 0 && (string(trimmed) == "{" || string(trimmed) == "["):
			return nil, fmt.Errorf("%s:%d: this JSON spans several lines: want one sample per line, as jq -c writes it",
				path, number)
		}
		sample, err := parse(line)
		if err != nil {
			return nil, fmt.Errorf("%s:%d: %w", path, number, err)
		}
		samples = append(samples, sample)
	}
	if len(samples) == 0 {
		return nil, fmt.Errorf("%s is empty: want one sample per line", path)
	}
	return samples, nil
}

// readSampleDirectory reads each file of a directory as one sample. It skips hidden entries, such as .DS_Store and the
// ..data link of a Kubernetes volume.
func readSampleDirectory(dir string) (samples [][]byte, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var paths []string
	var total int64
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), ".") {
			continue
		}
		path := filepath.Join(dir, e.Name())
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		total += info.Size()
		if total > SampleBytesMax {
			return nil, fmt.Errorf("%s: %w", dir, errSamplesTooLarge)
		}
		paths = append(paths, path)
	}
	if len(paths) == 0 {
		return nil, fmt.Errorf("the directory %s is empty: want one sample per file", dir)
	}
	for _, path := range paths {
		sample, err := readSampleFile(path)
		if err != nil {
			return nil, err
		}
		samples = append(samples, sample)
	}
	return samples, nil
}

// readSampleFile reads a file that is one sample.
func readSampleFile(path string) ([]byte, error) {
	sample, err := readRegularFile(path, recordBytesMax, errSampleTooLarge)
	if err == nil && len(sample) == 0 {
		err = fmt.Errorf("%s is empty: want a sample of at least one byte", path)
	}
	return sample, err
}

// readRegularFile reads a file, or returns tooLarge without reading if the file exceeds the limit. It refuses pipes and
// devices, because opening or reading them can block forever.
func readRegularFile(path string, bytesMax int64, tooLarge error) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case err != nil:
		return nil, err
	case info.IsDir():
		return nil, fmt.Errorf("%s is a directory: want a file", path)
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is a pipe, socket or device: save the samples in a file", path)
	case info.Size() > bytesMax:
		return nil, fmt.Errorf("%s: %w", path, tooLarge)
	}
	return os.ReadFile(path)
}

// parseHeaders parses a JSON object into record headers. It keeps the order and repeated names, which Kafka allows.
func parseHeaders(line []byte) (headers []kgo.RecordHeader, err error) {
	malformed := errors.New(`want one JSON object per line, such as {"type": "order", "version": "2"}`)
	d := json.NewDecoder(bytes.NewReader(line))
	d.UseNumber()
	if open, _ := d.Token(); open != json.Delim('{') || !json.Valid(line) {
		return nil, malformed
	}
	for d.More() {
		name, _ := d.Token() // the line is valid JSON
		value, _ := d.Token()
		h := kgo.RecordHeader{Key: fmt.Sprint(name)}
		if _, nested := value.(json.Delim); nested {
			return nil, fmt.Errorf("header %q: want a string, a number, a boolean or null", h.Key)
		}
		if h.Key == ProofHeader {
			return nil, fmt.Errorf("the header name %q is reserved for verification: rename the header", h.Key)
		}
		if value != nil {
			h.Value = fmt.Append([]byte{}, value)
		}
		headers = append(headers, h)
	}
	return headers, nil
}
