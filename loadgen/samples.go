package loadgen

import "github.com/twmb/franz-go/pkg/kgo"

// Samples holds the user's own record contents. Each list is optional. A producer takes the entries of a list in turn,
// and starts again at the end of the list.
type Samples struct {
	// Values are sent unchanged, and replace Workload.Size and Workload.Compressibility. The data that verification
	// needs travels in a record header named ProofHeader, which adds 46 bytes to each record.
	Values [][]byte
	// Bodies are like Values, except that the verification data overwrites the first 40 bytes of each value. The
	// records then have exactly the size of the samples. A body must have at least 40 bytes. Bodies and Values exclude
	// each other.
	Bodies [][]byte
	// Keys replace the generated keys. With a Workload.Keys.Kind other than none, that distribution selects among these
	// keys. A key's partition is the one that Kafka's Java client would choose.
	Keys [][]byte
	// Headers holds sets of record headers. Each record carries one set.
	Headers [][]kgo.RecordHeader
}

// ProofHeader is the name of the record header that holds the verification data if the value is the user's own.
const ProofHeader = "dyno"

// SampleBytesMax limits the total size of the samples, which every agent holds in memory.
const SampleBytesMax = 256 << 20
