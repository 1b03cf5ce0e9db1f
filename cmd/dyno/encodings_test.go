package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"dyno/bench"
	"dyno/bench/gate"
	"dyno/cmd/internal/nodeconfig"
	"dyno/internal/textfile"
	"dyno/internal/tlsconn"
	"dyno/loadgen"
)

// inputKind is one kind of file that users supply.
type inputKind struct {
	kind string
	text string // an example in the style of the docs, with values that are easy to misparse
	read func(path string) (string, error)
	want string // a substring of the parsed result
}

func kinds(t *testing.T) []inputKind {
	node := func(path string) (string, error) { f, err := nodeconfig.Read(path); return fmt.Sprintf("%+v", f), err }
	certificate, key := issued(t)
	return []inputKind{
		{"node.yaml", "# Köln\ncluster_id: 0123\ndata: d\nrack: Köln 7\npeers:\n- node: 010\n  raft: a:1\nbroker:\n  " +
			"num.partitions: 08\n",
			node, "ClusterID:0123 Data:d"},
		{"settings of brokers", "rack: Köln 7\nwal:\n  segment_bytes: 0100000000\n", func(path string) (string, error) {
			text, err := bench.ReadSettings(path)
			return strings.Join(strings.Fields(text), " "), err
		}, "segment_bytes: 0100000000"},
		{"workload", "# für Köln\nrate: 010000\nkeys: zipf:0100:1.2\narrivals: burst\nburst:\n  duty: 0.1\n",
			func(path string) (string, error) {
				var cfg loadgen.Config
				_, err := loadgen.ReadWorkload(path, &cfg, nil)
				return fmt.Sprintf("%+v", cfg), err
			}, "Rate:10000 "},
		{"values, keys and headers", "{\"city\": \"Köln\"}\n{\"zip\": \"0123\"}\n", func(path string) (string, error) {
			var w loadgen.Workload
			err := loadgen.SampleFiles{Values: path, Keys: path, Headers: path}.AddTo(&w)
			return strings.ReplaceAll(fmt.Sprintf("%s", *w.Samples), " \t", ""), err // a value keeps its blanks
		}, `[{"city": "Köln"} {"zip": "0123"}] [[{city Köln}] [{zip 0123}]]`},
		{"waivers", "waivers:\n- metric: fsyncs\n  allow: 03%\n  reason: für Köln\n  expires: 2027-01-31\n",
			func(path string) (string, error) {
				raw, err := os.ReadFile(path)
				if err != nil {
					return "", err
				}
				day := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
				w, err := gate.ReadWaivers(path, raw, func(string) bool { return true }, day)
				return fmt.Sprintf("%+v", w), err
			}, "Share:0.03"},
		{"certificate and key", "friendlyName: Köln\n" + certificate + key, func(path string) (string, error) {
			f := nodeconfig.File{PeerTLS: nodeconfig.TLS{CA: path, Cert: path, Key: path}}
			c, err := f.EngineConfig(slog.New(slog.DiscardHandler))
			if err != nil {
				return "", err
			}
			pair, err := c.PeerTLS.GetCertificate(nil)
			return fmt.Sprintf("%x", pair.Certificate), err
		}, "[30"},
		{"password", "0123 Köln\n", textfile.Secret, "0123 Köln"},
	}
}

// issued returns a self-signed CA certificate and its key.
func issued(t *testing.T) (certificate, key string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "ca")
	writeErr := tlsconn.NewAuthority("ca", time.Now().Add(time.Hour)).Write(path)
	certPEM, certErr := os.ReadFile(path + ".pem")
	keyPEM, keyErr := os.ReadFile(path + ".key")
	if err := errors.Join(writeErr, certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	return string(certPEM), string(keyPEM)
}

// inUTF16 encodes text as UTF-16, which Windows editors call "Unicode".
func inUTF16(text string, order binary.AppendByteOrder) string {
	var out []byte
	for _, u := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, u)
	}
	return string(out)
}

// TestForms saves every kind of file in the encodings and line endings that editors produce. Each variant must either
// parse like the plain file or be rejected with the cause.
func TestForms(t *testing.T) {
	const mark = "\uFEFF"
	replaced := func(old, by string) func(string) string {
		return func(s string) string { return strings.ReplaceAll(s, old, by) }
	}
	windows := replaced("\n", "\r\n")
	forms := []struct {
		name    string
		save    func(string) string
		refused string // a substring of the error; "" if the file must parse
	}{
		{"UTF-8", func(s string) string { return s }, ""},
		{"UTF-8 with a mark", func(s string) string { return mark + s }, ""},
		{"UTF-8 of Windows", windows, ""},
		{"UTF-8 of Windows with a mark", func(s string) string { return mark + windows(s) }, ""},
		{"UTF-8 of an old Mac", replaced("\n", "\r"), ""},
		{"UTF-16", func(s string) string { return inUTF16(mark+windows(s), binary.LittleEndian) }, ""},
		{"UTF-16, high byte first", func(s string) string { return inUTF16(mark+windows(s), binary.BigEndian) }, ""},
		{"UTF-16 without a mark", func(s string) string { return inUTF16(s, binary.LittleEndian) }, ""},
		{"UTF-16 without a mark, high byte first", func(s string) string { return inUTF16(s, binary.BigEndian) }, ""},
		{"blanks behind each line", replaced("\n", " \t\n"), ""},
		{"empty lines around", func(s string) string { return "\n\n" + s + "\n\n" }, ""},
		{"no last line end", func(s string) string { return strings.TrimSuffix(s, "\n") }, ""},
		{"end mark of DOS", func(s string) string { return windows(s) + "\x1a" }, ""},
		{"Windows-1252", replaced("ö", "\xf6"), "not saved as UTF-8"},
		{"code page 850", replaced("ö", "\x94"), "not saved as UTF-8"},
		{"cut off in UTF-16", func(s string) string {
			return inUTF16(mark+s, binary.LittleEndian) + "x"
		}, "not saved as UTF-8"},
		{"empty", func(string) string { return "" }, "-"},
	}
	dir := t.TempDir()
	for _, k := range kinds(t) {
		plain := ""
		for i, f := range forms {
			path := filepath.Join(dir, "file")
			if err := os.WriteFile(path, []byte(f.save(k.text)), 0o600); err != nil {
				t.Fatal(err)
			}
			got, err := k.read(path)
			if i == 0 {
				plain = got
			}
			reads := f.refused == ""
			if k.kind == "certificate and key" { // text between PEM blocks may have any encoding
				reads = reads || strings.HasPrefix(f.name, "Windows") || strings.HasPrefix(f.name, "code page")
			}
			switch {
			case f.name == "empty": // must parse as empty or be rejected
				if err == nil && strings.Contains(got, k.want) {
					t.Errorf("%s, empty: %s", k.kind, got)
				}
			case reads && (err != nil || got != plain || !strings.Contains(got, k.want)):
				t.Errorf("%s, %s: %q, %v; want %q with %s", k.kind, f.name, got, err, plain, k.want)
			case !reads && (err == nil || !strings.Contains(err.Error(), f.refused)):
				t.Errorf("%s, %s: %q, %v; want %s", k.kind, f.name, got, err, f.refused)
			}
		}
	}
}
