package natspeer

import (
	"time"

	"dyno/loadgen"
)

// JSONSchema is the schema name of a Result in JSON.
const JSONSchema = "dyno.peers.nats/1"

// Result is the outcome of one run. It has the fields of the JSON schema dyno.load/1 plus the fields specific to NATS.
// Times are in ns, and null means not measured. The lost, duplicated, reordered and corrupted counts are measured only
// if Config.Verify is VerifyRead.
type Result struct {
	loadgen.Report
	Mode          string        `json:"mode"` // open, closed or saturating load
	Sync          string        `json:"sync"` // description of the servers' fsync policy
	ServerVersion string        `json:"server_version"`
	ClientVersion string        `json:"client_version"`
	Window        time.Duration `json:"window_ns"` // time from the start of measuring to the last ack
	Why           string        `json:"saturated_why"`
	Backpressure  int64         `json:"backpressure"` // how often the in-flight limit delayed a message
	Unsent        int64         `json:"unsent"`       // messages that were scheduled but never sent
	Late          int64         `json:"late"`         // messages sent more than 10 ms after their scheduled time
	// Censored counts the unacknowledged messages, for which only a lower bound on the response time is known.
	Censored     int64            `json:"censored"`
	Errors       map[string]int64 `json:"errors,omitempty"`
	Servers      []ServerUse      `json:"servers"`
	Verification Verification     `json:"verification"`
	Violation    string           `json:"violation"` // failed correctness checks, or "" if there are none
	Config       Config           `json:"config"`    // the effective configuration
}

// ServerUse is the resource usage of one server process from the start of the measurement to the last acknowledgement.
type ServerUse struct {
	Name       string  `json:"name"`
	PID        int     `json:"pid"`
	CPUSeconds float64 `json:"cpu_s"`      // user and system
	DiskBytes  int64   `json:"disk_bytes"` // bytes written to storage, or -1 if unknown
	RSSBytes   int64   `json:"rss_bytes"`  // resident memory at the end of the load
	Leads      int     `json:"leads"`      // number of streams that the server led when the load began
}

// Verification holds the result of checking the streams' contents after the last acknowledgement. The fields of the
// embedded loadgen.Verification are 0 unless Config.Verify is VerifyRead.
type Verification struct {
	Mode     string `json:"mode"`
	Stored   int64  `json:"stored"`   // messages in the streams
	Missing  int64  `json:"missing"`  // messages acknowledged but not stored
	Repeated int64  `json:"repeated"` // acknowledgements with a duplicate sequence number
	Foreign  int64  `json:"foreign"`  // messages stored in excess of those sent
	loadgen.Verification
}
