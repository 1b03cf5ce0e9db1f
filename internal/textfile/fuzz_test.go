package textfile

import (
	"errors"
	"strings"
	"testing"
)

// FuzzParse: any input is either parsed or rejected with a one-line error that begins with the file name.
func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		"cluster_id: 0123\nrate: 1e3\n", "peers:\n- node: 1\n  raft: a:1\n",
		"wal: {<<: &a {limit: 0}, segment_bytes: *a}\n",
		"%YAML 1.2\n---\nbroker: {a: !!str 1}\n...\n", "? [rate]\n: |\n  5\n", "rate: 'a\n", "\xff\xfea\x00:\x00",
		"- *x\n",
	} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		d, err := Parse("f", raw)
		if err == nil {
			err = d.Decode(&sample{})
			_ = d.Errorf("peers.0.raft", "odd")
		}
		if err == nil {
			return
		}
		if said := err.Error(); !strings.HasPrefix(said, "f:") || strings.Contains(said, "\n") {
			t.Errorf("%q: %q", raw, said)
		}
		if !errors.Is(err, ErrContent) && !errors.Is(err, ErrEncoding) {
			t.Errorf("%q: %v matches no sentinel", raw, err)
		}
	})
}
