package loadgen

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"dyno/internal/textfile"
)

// openMessagingFile is a workload file of OpenMessaging Benchmark (openmessaging/benchmark, workloads/*.yaml). The doc
// tags describe how each key is translated.
type openMessagingFile struct {
	ProducerRate float64 `yaml:"producerRate" doc:"sets the rate; to search for the maximum, use dyno maxrate instead of the value 0"`
	Duration     int     `yaml:"testDurationMinutes" doc:"duration"`
	Warmup       int     `yaml:"warmupDurationMinutes" doc:"warmup; none if omitted"`

	Topics        int `yaml:"topics" doc:"dyno uses a single topic, which --create gives as many partitions as these topics have in total"`
	Partitions    int `yaml:"partitionsPerTopic" doc:"--partitions, with --create"`
	Producers     int `yaml:"producersPerTopic" doc:"producers"`
	Subscriptions int `yaml:"subscriptionsPerTopic" doc:"any value above 0 means one subscription"`
	Consumers     int `yaml:"consumerPerSubscription" doc:"consumers"`

	Size        int     `yaml:"messageSize" doc:"size, at least 40"`
	Keys        string  `yaml:"keyDistributor" doc:"NO_KEY sends no keys; any other value sends 10,000 evenly distributed keys"`
	Random      bool    `yaml:"useRandomizedPayloads" doc:"if true, randomBytesRatio sets how compressible the values are"`
	RandomBytes float64 `yaml:"randomBytesRatio" doc:"1 - compressibility"`

	PoolSize    int     `yaml:"randomizedPayloadPoolSize" doc:"ignored: each record has its own value"`
	PayloadFile string  `yaml:"payloadFile" doc:"ignored: values are generated so that they can be verified"`
	BacklogGB   float64 `yaml:"consumerBacklogSizeGB" doc:"ignored: consumers start reading immediately"`
	DrainRatio  float64 `yaml:"backlogDrainRatio" doc:"ignored: no backlog is built"`
	Name        string  `yaml:"name" doc:"ignored"`
}

// OpenMessagingKeys lists the keys of an OpenMessaging Benchmark workload and how each is translated.
func OpenMessagingKeys() []textfile.Key { return textfile.Keys(openMessagingFile{}) }

// isOpenMessaging reports whether keys include an OpenMessaging Benchmark key and no dyno workload key.
func isOpenMessaging(keys []string) bool {
	among := func(known []textfile.Key) bool {
		return slices.ContainsFunc(known, func(k textfile.Key) bool { return slices.Contains(keys, k.Name) })
	}
	return among(OpenMessagingKeys()) && !among(WorkloadKeys())
}

// translate converts an OpenMessaging Benchmark workload to a workloadFile.
func (w *workloadReader) translate(cfg *Config) error {
	var o openMessagingFile
	if err := w.doc.Decode(&o); err != nil {
		return err
	}
	theirs := w.keys
	w.keys, w.from = nil, map[string]string{}
	has := func(key, their string) bool {
		for _, k := range theirs {
			if k == their && !w.doc.Empty(k) {
				w.keys, w.from[key] = append(w.keys, key), their
				return true
			}
		}
		return false
	}
	f := &w.file
	if has("rate", "producerRate") && o.ProducerRate == 0 && !w.overridden("rate") {
		return w.doc.Errorf("producerRate",
			"producerRate: 0 requests a search for the maximum rate: use dyno maxrate, or give --rate")
	}
	f.Rate = o.ProducerRate
	if has("duration", "testDurationMinutes") {
		f.Duration = time.Duration(o.Duration) * time.Minute
	}
	if has("warmup", "warmupDurationMinutes") {
		f.Warmup = time.Duration(o.Warmup) * time.Minute
	}
	if has("size", "messageSize") {
		f.Size = strconv.Itoa(o.Size)
	}
	if has("producers", "producersPerTopic") {
		f.Producers = o.Producers
	}
	if has("consumers", "consumerPerSubscription") && o.Subscriptions > 0 {
		f.Consumers = o.Consumers
	}
	if has("compressibility", "randomBytesRatio") && o.Random {
		f.Compressibility = 1 - o.RandomBytes
	}
	if has("keys", "keyDistributor") {
		switch o.Keys {
		case "NO_KEY":
			f.Keys = "none"
		case "KEY_ROUND_ROBIN", "RANDOM_NANO":
			f.Keys = "uniform:10000"
		default:
			return w.doc.Errorf("keyDistributor", "keyDistributor %q: want NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO",
				o.Keys)
		}
	}
	if n := max(o.Topics, 1) * o.Partitions; n > 0 && cfg.Create && !w.given("partitions") {
		cfg.Partitions = n
	}
	w.noteOpenMessaging(&o)
	return nil
}

// noteOpenMessaging adds a note for each setting in the file that the load generator cannot apply.
func (w *workloadReader) noteOpenMessaging(o *openMessagingFile) {
	note := func(lost bool, format string, args ...any) {
		if lost {
			w.notes = append(w.notes, fmt.Sprintf(format, args...))
		}
	}
	note(o.Topics > 1, "topics: %d: a load uses one topic; --create gives it the partitions of all topics", o.Topics)
	note(o.Subscriptions > 1, "subscriptionsPerTopic: %d: consumers read each record once", o.Subscriptions)
	note(o.PayloadFile != "", "payloadFile: values are generated instead, so that they can be verified")
	note(o.BacklogGB > 0, "consumerBacklogSizeGB: no backlog is built: consumers start reading immediately")
}
