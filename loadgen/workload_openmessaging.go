package loadgen

import (
	"cmp"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/internal/textfile"
	"dyno/loadgen/internal/proof"
)

// openMessagingFile is a workload file of OpenMessaging Benchmark (openmessaging/benchmark, workloads/*.yaml) or of
// Redpanda's fork. The doc tags describe how each key is translated. The meanings come from the classes Workload,
// WorkloadGenerator, LocalWorker and KeyDistributor.
type openMessagingFile struct {
	ProducerRate float64     `yaml:"producerRate" doc:"rate; 10000000 or more means saturate; for the value 0, use dyno maxrate --workload"`
	RateList     [][]float64 `yaml:"producerRateList" doc:"rate-curve, with points as [minute, rate] or [hour, minute, rate] since the start"`
	Duration     int         `yaml:"testDurationMinutes" doc:"duration"`
	Warmup       int         `yaml:"warmupDurationMinutes" doc:"warmup; if omitted, 1 minute, or the duration if that is shorter"`

	Topics        int `yaml:"topics" doc:"topics"`
	Partitions    int `yaml:"partitionsPerTopic" doc:"partitions, with --create"`
	Producers     int `yaml:"producersPerTopic" doc:"producers, multiplied by the number of topics; with 0, the groups only consume"`
	Subscriptions int `yaml:"subscriptionsPerTopic" doc:"groups"`
	Consumers     int `yaml:"consumerPerSubscription" doc:"consumers, the members of each group"`

	Size        int               `yaml:"messageSize" doc:"size"`
	Sizes       map[string]string `yaml:"messageSizeDistribution" doc:"size, as a mix of ranges; KB and MB are powers of 1,024"`
	Keys        string            `yaml:"keyDistributor" doc:"NO_KEY, or 10,000 keys of 10 bytes: in turn (KEY_ROUND_ROBIN) or at random (RANDOM_NANO)"`
	PayloadFile string            `yaml:"payloadFile" doc:"a file that holds the value, or a directory of such files"`
	Random      bool              `yaml:"useRandomizedPayloads" doc:"if true, values are drawn at random from a pool instead of payloadFile"`
	RandomBytes float64           `yaml:"randomBytesRatio" doc:"the share of random bytes in each value of the pool; the other bytes are zero"`
	PoolSize    int               `yaml:"randomizedPayloadPoolSize" doc:"the number of values in the pool"`

	BacklogGB  float64 `yaml:"consumerBacklogSizeGB" doc:"backlog, in GiB"`
	DrainRatio float64 `yaml:"backlogDrainRatio" doc:"backlog-drain"`

	Existing     []string `yaml:"existingTopicList" doc:"requires --topic, with which you name these topics"`
	ProduceOnly  []string `yaml:"existingProduceTopicList" doc:"like existingTopicList, but without consumers"`
	ConsumeOnly  []string `yaml:"existingConsumeTopicList" doc:"like existingTopicList, but without producers; for both lists together, use --read-topic"`
	SampleMillis string   `yaml:"sampleRateMillis" doc:"ignored: dyno records its measurements every second"`
	Name         string   `yaml:"name" doc:"ignored"`
}

const (
	// saturatingRate is the producerRate with which OpenMessaging's max-rate workloads ask for saturation.
	saturatingRate = 10_000_000

	// sharedClients is the number of producers, and of consumers, if a workload has too many for one process.
	sharedClients = 50

	openMessagingKeyCount    = 10_000
	openMessagingKeyEntropy  = 7 // random bytes per key, which is their base64 encoding
	openMessagingPoolDefault = 1000
	// poolDrawBytes is the size of the values that are drawn from a pool in advance. The sequence then repeats. It is
	// longer than a batch, so a codec finds as many repeated values as if each record had its own draw.
	poolDrawBytes = 4 << 20
	poolDrawsMax  = 1 << 16
)

// OpenMessagingKeys lists the keys of an OpenMessaging Benchmark workload and how each is translated.
func OpenMessagingKeys() []textfile.Key { return textfile.Keys(openMessagingFile{}) }

func keyNames(keys []textfile.Key) (names []string) {
	for _, k := range keys {
		names = append(names, k.Name)
	}
	return names
}

// isOpenMessaging reports whether keys include an OpenMessaging Benchmark key and no dyno workload key. The key topics
// exists in both formats, and does not count.
func isOpenMessaging(keys []string) bool {
	among := func(known []textfile.Key) bool {
		return slices.ContainsFunc(known, func(k textfile.Key) bool {
			section, _, _ := strings.Cut(k.Name, ".")
			return k.Name != "topics" && slices.Contains(keys, section)
		})
	}
	return among(OpenMessagingKeys()) && !among(WorkloadKeys())
}

// translate converts an OpenMessaging Benchmark workload to dyno's keys. It adds the samples directly to cfg.
func (w *workloadReader) translate(cfg *Config) error {
	if w.has("driverClass") {
		return w.doc.Errorf("driverClass", "this is a driver file, not a workload: give it to --driver")
	}
	// OpenMessaging ignores unknown keys. A key that resembles a known key is still refused, as a typing error.
	for _, key := range w.keys {
		if !looksKnown(key) {
			w.note("the unknown key %q is ignored", key)
			w.doc.Drop(key)
		}
	}
	o := openMessagingFile{DrainRatio: 1}
	if err := w.doc.Decode(&o); err != nil {
		return err
	}
	w.keys = nil
	w.texts = map[string][]string{}
	w.from = map[string]string{}
	rng := rand.NewChaCha8([32]byte{}) // every run gets the same samples
	if err := cmp.Or(w.translatePace(&o, cfg), w.translateClients(&o, cfg), w.translateKeys(&o, cfg, rng)); err != nil {
		return err
	}
	return w.translateValues(&o, cfg, rng)
}

// typoBytesMax is by how many bytes a typing error changes the length of a key at most. A larger difference is another
// word, as in the keys of OpenMessaging's forks.
const typoBytesMax = 2

// looksKnown reports whether a key is an OpenMessaging key, or such a key with a typing error.
func looksKnown(key string) bool {
	nearest := textfile.Nearest(key, keyNames(OpenMessagingKeys()))
	letters := len(strings.NewReplacer("-", "", "_", "").Replace(key))
	return nearest != "" && max(letters-len(nearest), len(nearest)-letters) <= typoBytesMax
}

// add adds a key to the workload.
func (w *workloadReader) add(key, text string) {
	w.keys = append(w.keys, key)
	w.texts[key] = []string{text}
}

// translated adds a key to the workload if the file has a value for the OpenMessaging key, and reports whether it has.
func (w *workloadReader) translated(key, original, text string) bool {
	present := slices.Contains(w.doc.Keys(), original) && !w.doc.Empty(original)
	if present {
		w.add(key, text)
		w.from[key] = original
	}
	return present
}

func decimal(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }

// translatePace translates the rate and the durations.
func (w *workloadReader) translatePace(o *openMessagingFile, cfg *Config) error {
	onlyConsumes := len(o.ConsumeOnly) > 0 || o.Producers == 0 && w.has("producersPerTopic")
	switch {
	case len(o.RateList) > 0:
		w.translated("rate-curve", "producerRateList", o.rateCurve())
	case w.overridden("rate"):
	case o.ProducerRate == 0 && onlyConsumes:
	case o.ProducerRate >= saturatingRate:
		w.translated("saturate", "producerRate", "true")
		w.note("producerRate: %.0f means no limit: the load saturates the cluster", o.ProducerRate)
	case w.translated("rate", "producerRate", decimal(o.ProducerRate)) && o.ProducerRate == 0:
		return w.doc.Errorf("producerRate", "producerRate: 0 requests a search for the maximum rate: use dyno "+
			"maxrate --workload, or give --rate or --saturate")
	}
	duration := time.Duration(o.Duration) * time.Minute
	warmup := time.Duration(o.Warmup) * time.Minute
	w.translated("duration", "testDurationMinutes", duration.String())
	if w.overridden("duration") {
		duration = cfg.Duration
	}
	if !w.translated("warmup", "warmupDurationMinutes", warmup.String()) {
		w.add("warmup", min(time.Minute, duration).String())
	}
	if o.BacklogGB != 0 {
		w.translated("backlog", "consumerBacklogSizeGB", decimal(o.BacklogGB)+"GiB")
		// A ratio of 0 does not wait for the consumers, but a BacklogDrain of 0 would select the default.
		w.translated("backlog-drain", "backlogDrainRatio", decimal(cmp.Or(o.DrainRatio, math.SmallestNonzeroFloat32)))
	}
	return nil
}

// rateCurve returns producerRateList in the text form of a curve. A malformed point stays malformed.
func (o *openMessagingFile) rateCurve() string {
	var points []string
	for _, p := range o.RateList {
		switch len(p) {
		case 2:
			points = append(points, fmt.Sprintf("%fm=%f", p[0], p[1]))
		case 3:
			points = append(points, fmt.Sprintf("%fm=%f", 60*p[0]+p[1], p[2]))
		default:
			points = append(points, fmt.Sprint(p, "="))
		}
	}
	return strings.Join(points, ",")
}

// translateSizes translates messageSizeDistribution, whose values are always generated.
func (w *workloadReader) translateSizes(o *openMessagingFile) {
	var ranges []string
	binary := strings.NewReplacer("KB", "KiB", "MB", "MiB")
	for _, sizes := range slices.Sorted(maps.Keys(o.Sizes)) {
		ranges = append(ranges, binary.Replace(strings.ToUpper(sizes))+"="+o.Sizes[sizes])
	}
	w.translated("size", "messageSizeDistribution", strings.Join(ranges, ","))
	w.translateCompressibility(o)
	if o.PayloadFile != "" {
		w.note("payloadFile is ignored, because messageSizeDistribution selects generated values")
	}
}

// translateCompressibility applies the share of random bytes to generated values.
func (w *workloadReader) translateCompressibility(o *openMessagingFile) {
	if o.Random {
		w.translated("compressibility", "randomBytesRatio", decimal(1-o.RandomBytes))
	}
}

// translateClients translates the topics, the producers and the consumers. OpenMessaging counts clients per topic.
func (w *workloadReader) translateClients(o *openMessagingFile, cfg *Config) error {
	list := "existingTopicList"
	switch {
	case min(len(o.ProduceOnly), 1)+min(len(o.ConsumeOnly), 1)+min(len(o.Existing), 1) > 1:
		return w.doc.Errorf("existingProduceTopicList", "several lists of existing topics are not supported: to write "+
			"to one topic and read another, give --topic and --read-topic")
	case len(o.ProduceOnly) > 0:
		list = "existingProduceTopicList"
		o.Existing = o.ProduceOnly
		o.Subscriptions = 0
	case len(o.ConsumeOnly) > 0:
		list = "existingConsumeTopicList"
		o.Existing = o.ConsumeOnly
		o.Producers = 0
		w.add("producers", "0")
	}
	if len(o.Existing) > 0 && !w.given("topic") {
		return w.doc.Errorf(list, "%s: to use these topics, give --topic %q", list, strings.Join(o.Existing, ","))
	}
	if len(o.Existing) == 0 {
		w.translated("topics", "topics", strconv.Itoa(o.Topics))
		w.translated("partitions", "partitionsPerTopic", strconv.Itoa(o.Partitions))
	}
	topics := o.Topics
	if w.given("topics") {
		topics = cfg.Topics
	}
	topics = max(topics, 1) * (strings.Count(cfg.Topic, ",") + 1)
	flagged := slices.ContainsFunc([]string{"producers", "closed-loop", "groups", "consumers"}, w.given)
	onAgents := len(cfg.Agents) > 0 || w.given("agents") || w.given("agents-ssh")
	if !flagged && !onAgents && w.shareClients(o, topics) {
		return nil
	}
	w.translated("producers", "producersPerTopic", strconv.Itoa(topics*o.Producers))
	if o.Subscriptions != 0 && o.Consumers != 0 {
		w.translated("groups", "subscriptionsPerTopic", strconv.Itoa(o.Subscriptions))
		w.translated("consumers", "consumerPerSubscription", strconv.Itoa(o.Consumers))
	}
	if topics > 1 && !flagged {
		w.note("clients are counted per topic: %d topics have %d producers and %d consumers in total", topics,
			topics*o.Producers, topics*o.Subscriptions*o.Consumers)
	}
	return nil
}

// shareClients lets a few clients serve all topics if one process cannot run the workload's own clients. It reports
// whether that was necessary.
func (w *workloadReader) shareClients(o *openMessagingFile, topics int) bool {
	producers, consumers := topics*o.Producers, topics*o.Subscriptions*o.Consumers
	agents := max((producers+producersMax-1)/producersMax, (consumers+consumersMax-1)/consumersMax)
	if agents <= 1 {
		return false
	}
	sharedProducers, sharedConsumers := min(producers, sharedClients), min(consumers, sharedClients)
	w.translated("producers", "producersPerTopic", strconv.Itoa(sharedProducers))
	w.add("consumers", strconv.Itoa(sharedConsumers))
	w.note("%d producers and %d consumers need --agents %d. Without agents, the load keeps the topics and the rate, "+
		"but has %d producers, and %d consumers that join no group", producers, consumers, agents, sharedProducers,
		sharedConsumers)
	return true
}

// translateKeys generates the record keys.
func (w *workloadReader) translateKeys(o *openMessagingFile, cfg *Config, rng *rand.ChaCha8) error {
	if !slices.Contains([]string{"", "NO_KEY", "KEY_ROUND_ROBIN", "RANDOM_NANO"}, o.Keys) {
		return w.doc.Errorf("keyDistributor", "keyDistributor %q: want NO_KEY, KEY_ROUND_ROBIN or RANDOM_NANO", o.Keys)
	}
	if o.Keys == "" || o.Keys == "NO_KEY" || w.given("keys") {
		return nil
	}
	if o.Keys == "RANDOM_NANO" {
		cfg.Workload.Keys = Keys{Kind: "uniform"}
	}
	if w.given("keys-from") {
		return nil
	}
	keys := make([][]byte, openMessagingKeyCount)
	for i := range keys {
		keys[i] = base64.RawURLEncoding.AppendEncode(nil, randomPrefix(rng, openMessagingKeyEntropy, 1))
	}
	cfg.Workload.ownSamples().Keys = keys
	return nil
}

// randomPrefix returns size bytes, of which the given share is random and the rest is zero.
func randomPrefix(rng *rand.ChaCha8, size int, share float64) []byte {
	value := make([]byte, size)
	_, _ = rng.Read(value[:int(float64(size)*share)]) // ChaCha8's Read never fails
	return value
}

// translateValues generates the pool of values or reads the payload file. If a flag selects generated values, the
// file's size and share of random bytes apply to the generated values instead.
func (w *workloadReader) translateValues(o *openMessagingFile, cfg *Config, rng *rand.ChaCha8) (err error) {
	if len(o.Sizes) > 0 {
		w.translateSizes(o)
		return nil
	} else if !w.translated("size", "messageSize", strconv.Itoa(o.Size)) {
		o.Size = 1024
	}
	var values [][]byte
	ratioOutOfRange := o.RandomBytes < 0 || o.RandomBytes > 1
	switch {
	case o.Size < 1 || o.Size > recordBytesMax:
		return w.doc.Errorf("messageSize", "messageSize %d: want 1 to %d bytes", o.Size, recordBytesMax)
	case o.Random && (ratioOutOfRange || o.PoolSize < 0):
		return w.doc.Errorf("useRandomizedPayloads", "want a randomBytesRatio of 0 to 1 and a positive pool size")
	case w.overridden("values-from") || !o.Random && o.PayloadFile == "":
		w.translateCompressibility(o)
		return nil
	case o.Random:
		values = o.drawFromPool(rng)
	default:
		if values, err = w.readPayload(o, cfg, rng); err != nil {
			return w.doc.Errorf("payloadFile", "payloadFile: %w", err)
		}
	}
	s := cfg.Workload.ownSamples()
	if o.Size >= proof.HeaderBytes {
		s.Bodies = values
	} else {
		s.Values = values
		w.note("messageSize: %d is too small for the verification data, which is sent in a record header", o.Size)
	}
	return nil
}

// drawFromPool returns a sequence of values that are drawn at random from the pool.
func (o *openMessagingFile) drawFromPool(rng *rand.ChaCha8) [][]byte {
	pool, pick := map[int][]byte{}, rand.New(rng)
	values := make([][]byte, min(poolDrawBytes/o.Size+1, poolDrawsMax))
	for i := range values {
		n := pick.IntN(cmp.Or(o.PoolSize, openMessagingPoolDefault))
		if pool[n] == nil {
			pool[n] = randomPrefix(rng, o.Size, o.RandomBytes)
		}
		values[i] = pool[n]
	}
	return values
}

// readPayload reads the payload file or directory. If there is none, it returns one value of random hexadecimal digits,
// like the payloads of OpenMessaging's own workloads.
func (w *workloadReader) readPayload(o *openMessagingFile, cfg *Config, rng *rand.ChaCha8) (values [][]byte,
	err error) {
	path := w.findPayload(o.PayloadFile)
	switch {
	case path == "":
		w.note("payloadFile %q was not found: every record gets the same %d random hexadecimal digits instead",
			o.PayloadFile, o.Size)
		return [][]byte{hex.AppendEncode(nil, randomPrefix(rng, o.Size/2+1, 1))[:o.Size]}, nil
	case isDirectory(path):
		values, err = readSampleDirectory(path)
	default:
		values = make([][]byte, 1)
		values[0], err = readSampleFile(path)
	}
	cfg.Workload.ownSamples().Sources[o.PayloadFile] = path
	for _, v := range values {
		if err == nil && len(v) != o.Size {
			err = fmt.Errorf("the payload has %d bytes, but messageSize is %d", len(v), o.Size)
		}
	}
	return values, err
}

// findPayload returns the path of the payload, or "" if it does not exist. OpenMessaging looks in its working
// directory, which is the root of its checkout. That root is also a parent of the workload file's directory.
func (w *workloadReader) findPayload(name string) string {
	paths := []string{name}
	for dir, _ := filepath.Abs(w.dir); !filepath.IsAbs(name) && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		paths = append(paths, filepath.Join(dir, name))
	}
	for _, path := range paths {
		if _, err := os.Stat(path); !errors.Is(err, fs.ErrNotExist) {
			return path
		}
	}
	return ""
}
