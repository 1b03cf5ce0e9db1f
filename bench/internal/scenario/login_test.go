package scenario_test

import (
	"net/http"
	"path/filepath"
	"testing"

	"dyno/bench/internal/labtest"
	"dyno/bench/internal/process"
)

func TestLongLabLogsInToTheAdminPort(t *testing.T) {
	labtest.Long(t)
	dir := filepath.Join(t.TempDir(), "cluster")
	c, err := process.StartCluster(t.Context(), []string{labtest.BuildDyno(t)}, 1, dir, "--secure")
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()
	total, err := c.Sample(t.Context(), http.DefaultClient)
	if err != nil || total.Seen.Need("go_goroutines") != nil {
		t.Errorf("scraped %d metrics: %v", len(total.Seen), err)
	}
	client := c.AdminClient(http.DefaultClient)
	if _, err := process.FetchPage(t.Context(), client, c.Nodes[0].Admin, "/debug/pprof/heap"); err != nil {
		t.Error(err)
	}
}
