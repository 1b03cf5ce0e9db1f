package lab

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"

	"dyno/bench/internal/process"
	"dyno/internal/stages"
)

func TestStagesCoverTheWindow(t *testing.T) {
	band := func(name string, requests, records int, sync float64) string {
		return fmt.Sprintf(`dyno_produce_sampled_requests_total{band=%[1]q} %[2]d
dyno_produce_sampled_records_total{band=%[1]q} %[3]d
dyno_produce_stage_record_seconds_total{band=%[1]q,stage="sync"} %[4]v
`, name, requests, records, sync)
	}
	sample := func(page string) Sample { // two nodes serve the page
		admin := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			for _, name := range []string{stages.MetricRequests, stages.MetricRecords, stages.MetricSeconds} {
				fmt.Fprintln(w, "# TYPE", name, "counter")
			}
			fmt.Fprint(w, page)
		}))
		defer admin.Close()
		node := process.Node{PID: os.Getpid(), Admin: admin.URL}
		total, err := (&process.Cluster{Nodes: []process.Node{node, node}}).Sample(t.Context(), admin.Client())
		if err != nil {
			t.Fatal(err)
		}
		return Sample{Brokers: total}
	}
	trial := &Trial{Spec: LoadSpec{Out: "histograms"}}
	w := Window{sample(band("0.002", 1, 10, 0.016) + band("1", 1, 1, 1)),
		sample(band("0.002", 3, 30, 0.056) + band("1", 1, 1, 1) + band("+Inf", 1, 2, 12))}
	const want = "[{4 40 map[queue:0 replication:0 response:0 sync:2000000 wal:0]} " +
		"{2 4 map[queue:0 replication:0 response:0 sync:6000000000 wal:0]}]"
	if got := fmt.Sprint(trial.stageBands(w)); got != want {
		t.Errorf("bands %s, want %s", got, want)
	}
	w = Window{sample(MetricSyncs + " 1\n"), sample(MetricSyncs + " 2\n")}
	if got := trial.stageBands(w); got != nil {
		t.Errorf("a broker without stages has the bands %v", got)
	}
}
