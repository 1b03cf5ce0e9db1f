package benchmark

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"

	"dyno/bench/attribute"
	"dyno/bench/internal/pproftest"
	"dyno/bench/internal/process"
)

// A broker that lacks one route, and answers another with text, still yields its remaining profile.
func TestWaitProfilesOfAnOldBroker(t *testing.T) {
	mux := http.NewServeMux()
	mux.HandleFunc("/debug/pprof/mutex", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte("no")) })
	mux.HandleFunc("/debug/pprof/block", func(w http.ResponseWriter, _ *http.Request) {
		if err := pproftest.CPU(map[string]int64{"f": 1}).Write(w); err != nil {
			t.Error(err)
		}
	})
	server := httptest.NewServer(mux)
	defer server.Close()
	var c process.Cluster
	c.Nodes = slices.Grow(c.Nodes, 1)[:1]
	c.Nodes[0].Admin = server.URL
	p := &Profiling{Into: t.TempDir(), Seconds: 1}
	err := p.takeWaits(t.Context(), server.Client(), &c, "1")
	if got := p.ReadWaits("1"); err != nil || len(got) != 1 || len(got[attribute.BlockProfile]) != 1 {
		t.Errorf("%v, %v", got, err)
	}
}
