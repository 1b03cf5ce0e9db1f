package loadgen

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	hdr "github.com/HdrHistogram/hdrhistogram-go"

	"dyno/internal/textfile"
)

const detailSchema = "dyno.load.detail/1"

// Result is the outcome of a run of the load generator.
type Result struct {
	Report
	Detail Detail

	acks      Acks
	system    System                      // nil for Kafka
	hists     [seriesCount]*hdr.Histogram // latencies of the timed window; nil if not measured
	intervals []interval
	timed     seconds   // the whole seconds of the timed window
	varies    bool      // true if the scheduled rate varies, so steadiness was not tested
	begun     time.Time // wall time at the start of the first interval
}

// Detail holds the measurements that are not part of the stable Report.
type Detail struct {
	Schema string        `json:"schema"` // dyno.load.detail/1
	Mode   string        `json:"mode"`   // open, closed, saturating, read, consume
	Config any           `json:"config"` // the effective configuration, without secrets
	Window time.Duration `json:"window_ns"`
	// Confirmed counts the acknowledged records of the timed window that the partitions' end offsets also account for.
	// With transactions, it counts the records of the timed window that were committed.
	Confirmed  int64 `json:"confirmed"`
	Partitions int   `json:"partitions"`
	// Backpressure counts how often a sender was ready to send a record but had no free record buffer.
	Backpressure int64 `json:"backpressure"`
	Unsent       int64 `json:"unsent"` // records scheduled but never sent
	// After counts the records of the timed window that were acknowledged only after the window ended. They are the
	// backlog at the end of the run.
	After int64 `json:"answered_after"`
	// Censored counts the records of the timed window that were due but never acknowledged (unsent, unknown or failed).
	// Their response times are recorded as lower bounds: the time from the scheduled send to the end of the window.
	Censored     int64            `json:"censored"`
	Late         int64            `json:"late"` // records sent over 10 ms behind schedule
	Overflow     int64            `json:"overflow"`
	Capacity     float64          `json:"generator_capacity_per_s"` // 0 if not measured
	Why          string           `json:"saturated_why"`
	Steady       Steady           `json:"steady"`
	Errors       map[string]int64 `json:"errors,omitempty"`
	Verification *Verification    `json:"verification"`
	Live         *int64           `json:"live_consumed"`
	Interrupted  bool             `json:"interrupted"`
	// Kept is true if the topic was kept for diagnosis despite Config.Delete.
	Kept bool `json:"topic_kept,omitempty"`
	// Begun is the wall time at which the warm-up began. The times in series.jsonl and in Events count from it.
	Begun time.Time `json:"begun,omitzero"`
	// Failure says why the run ended early, for example because an agent was lost. It is empty if the run completed.
	Failure string `json:"failure,omitempty"`
	// Stopped is the reason for which Config.Watch ended the run early, or "".
	Stopped string `json:"stopped,omitempty"`
	// Events lists what the clients noticed, in the order of their start. It is empty without Config.Events.
	Events []Event `json:"events,omitempty"`
	// EventsDropped counts the events that did not fit into Events.
	EventsDropped int64 `json:"events_dropped,omitempty"`
	// Consumption describes the live consumers. It is nil if the run had none.
	Consumption *Consumption `json:"consumption,omitempty"`
	// Fleet describes the agents. It is nil if this process sent the load.
	Fleet *Fleet `json:"fleet,omitempty"`
	// Pipeline is nil unless the run read its records from another topic.
	Pipeline *PipelineResult `json:"pipeline,omitempty"`
	// Breakdown is nil without Config.Events.
	Breakdown *Breakdown `json:"breakdown,omitempty"`
	// Notes says what was unusual, such as a broker that was down at the start or a setting that was ignored.
	Notes []string `json:"notes,omitempty"`
	// Percentiles holds further quantiles of the response time and the end-to-end latency, in ns. A key is the name of
	// the latency, "_", and one of the names that FurtherQuantiles returns.
	Percentiles map[string]int64 `json:"percentiles_ns,omitempty"`
	// Transactions is nil without Config.Transactions.
	Transactions *Transactions `json:"transactions,omitempty"`
	// Unstored counts the records that were written at acks 0, but never appeared in the topics.
	Unstored int64 `json:"unstored,omitempty"`
	// Faults describes Config.Faults in the order of their times, and then Config.Undo.
	Faults []FaultResult `json:"faults,omitempty"`
	// Replicas holds the changes of the leaders and of the in-sync replicas. Its times count from Begun.
	Replicas []ReplicaStep `json:"replicas,omitempty"`
	// InBatch and AtCluster divide the response time of a load with a linger.
	InBatch   *Quantiles `json:"batch_ns,omitempty"`
	AtCluster *Quantiles `json:"cluster_ns,omitempty"`
	// Cluster and Pauses are nil without Config.Events.
	Cluster *Cluster       `json:"cluster,omitempty"`
	Pauses  *MachinePauses `json:"machine_pauses,omitempty"`
	// UnlikeJava names the defaults of the run's clients that differ from the defaults of Kafka's Java clients.
	UnlikeJava []string `json:"unlike_java,omitempty"`
}

// Cluster identifies the cluster that was loaded.
type Cluster struct {
	ID      string   `json:"id"`
	Brokers []string `json:"brokers"` // the addresses of the live brokers, in the order of their ids
}

// String names the cluster and its first brokers.
func (c *Cluster) String() string {
	brokers := strings.Join(c.Brokers[:min(len(c.Brokers), 3)], ", ")
	if more := len(c.Brokers) - 3; more > 0 {
		brokers += fmt.Sprintf(" and %d more", more)
	}
	return textfile.PrintableLine(fmt.Sprintf("%.80s at %.300s", cmp.Or(c.ID, "without an id"), brokers))
}

// Histogram returns the named histogram for the whole timed window. The names are response, service, delay, e2e,
// batch and cluster. The result is nil if that latency was not measured. The caller must not change the histogram.
func (r *Result) Histogram(name string) *hdr.Histogram {
	if s := slices.Index(seriesNames[:], name); s >= 0 {
		return r.hists[s]
	}
	return nil
}
