package loadgen

import (
	"encoding/json"
	"fmt"
	"time"
)

// JSONSchema is the schema name of the object that Result.JSON returns.
const JSONSchema = "dyno.load/1"

// Report is the summary of a run in the JSON schema dyno.load/1, which scripts can rely on. Values that were not
// measured are null. Times are in ns.
type Report struct {
	Schema     string     `json:"schema"`
	Sent       int64      `json:"sent"`
	Acked      int64      `json:"acked"`
	Failed     int64      `json:"failed"`
	Unknown    int64      `json:"unknown"`
	Consumed   *int64     `json:"consumed"`
	Lost       *int64     `json:"lost"`
	Duplicated *int64     `json:"duplicated"`
	Reordered  *int64     `json:"reordered"`
	Corrupted  *int64     `json:"corrupted"`
	MsgsPerS   float64    `json:"msgs_per_s"`
	BytesPerS  float64    `json:"bytes_per_s"`
	Response   *Quantiles `json:"response_ns"`
	Service    *Quantiles `json:"service_ns"`
	Delay      *Quantiles `json:"delay_ns"`
	E2E        *Quantiles `json:"e2e_ns"`
	Saturated  Bottleneck `json:"saturated"`
	ClientCPUS float64    `json:"client_cpu_s"`
	// Throttled is how long the cluster's quotas throttled the clients during the timed window.
	Throttled time.Duration `json:"throttled_ns"`
	// Unchecked counts the records that retention deleted before they were verified. A run is fully verified only if
	// the count is 0.
	Unchecked *int64 `json:"unchecked"`
	// Steady is false if throughput or latency shifted or drifted during the timed window. Steady and Steadiness are
	// nil if the window is too short to judge, or if the scheduled rate varies.
	Steady     *bool       `json:"steady"`
	Steadiness *Steadiness `json:"phases"`
	// SteadyReached reports whether the load stayed steady for Config.SteadyFor. It is nil without Config.UntilSteady.
	SteadyReached *bool `json:"steady_reached"`
}

// document returns the object dyno.load/1, which consists of the Report and some fields of the Detail. The object
// includes the Verification if it has findings, or transactions or keys were verified, because the Report lacks fields.
func (r *Result) document() any {
	d, v := &r.Detail, r.Detail.Verification
	plainRun := d.Transactions == nil && d.Pipeline == nil
	verifiedWithoutKeys := v != nil && v.Keys == 0
	if plainRun && verifiedWithoutKeys && v.rareOffences() == "" {
		v = nil
	}
	return struct {
		*Report
		Errors       map[string]int64 `json:"errors"`
		Interrupted  bool             `json:"interrupted"`
		Failure      string           `json:"failure,omitempty"`
		Consumption  *Consumption     `json:"consumption,omitempty"`
		Fleet        *Fleet           `json:"fleet,omitempty"`
		Transactions *Transactions    `json:"transactions,omitempty"`
		Verification *Verification    `json:"verification,omitempty"`
		Breakdown    *Breakdown       `json:"breakdown,omitempty"`
		Notes        []string         `json:"notes,omitempty"`
		Stopped      string           `json:"stopped,omitempty"`
		Pipeline     *PipelineResult  `json:"pipeline,omitempty"`
		Faults       []FaultResult    `json:"faults,omitempty"`
		Cluster      *Cluster         `json:"cluster,omitempty"`
		Pauses       *MachinePauses   `json:"machine_pauses,omitempty"`
	}{&r.Report, addCounts(map[string]int64{}, "", d.Errors), d.Interrupted, d.Failure, d.Consumption, d.Fleet,
		d.Transactions, v, d.Breakdown, d.Notes, d.Stopped, d.Pipeline, d.Faults, d.Cluster, d.Pauses}
}

// JSON returns the object that `dyno load --json` prints, with a final newline.
func (r *Result) JSON() ([]byte, error) {
	raw, err := json.Marshal(r.document())
	if err != nil {
		return nil, fmt.Errorf("failed to encode the report: %w", err)
	}
	return append(raw, '\n'), nil
}
