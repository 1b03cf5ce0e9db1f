package loadgen

import (
	"errors"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"dyno/internal/setting"
)

// A declaration that names an unknown flag, or asks a Value for what it lacks, would fail only for some users.
func TestSettingsAreConsistent(t *testing.T) {
	table := Settings(new(Config))
	for _, s := range table {
		for _, name := range slices.Concat(s.Excludes, s.ReplacedBy, s.PartOf) {
			if other := table.Find(name); other == nil || !other.In(setting.Flag) {
				t.Errorf("%s refers to %s, which is no flag", s.Name, name)
			} else if slices.Contains(s.PartOf, name) && other.Value.IsZero == nil {
				t.Errorf("%s is part of %s, which has no zero", s.Name, name)
			}
		}
		if table.Find(s.Name) != s || s.Help == "" || s.InLoginFile && s.Value.IsZero == nil {
			t.Errorf("%s is declared twice, or is incomplete", s.Name)
		}
	}
	if err := table.ApplyFlags(nil); err != nil {
		t.Errorf("a default is invalid: %v", err)
	}
}

func TestByteRateCountsWholeRecords(t *testing.T) {
	for text, want := range map[string]float64{
		"size: 100\nheader-bytes: 900\n":                 1000,
		"size: 1968\nkeys: uniform\ntombstones: 0.5\n":   1000,
		"size: lognormal:1000:1:1000\n":                  617, // the cap removes the long tail
		"size: lognormal:1000:0.1\nheader-bytes: 1000\n": 2000,
	} {
		var cfg Config
		if err := apply(t, "rate: 1MB/s\n"+text, &cfg); err != nil || math.Abs(1e6/cfg.Rate-want) > 1 {
			t.Errorf("%q: a record counts as %.0f bytes, want %.0f: %v", text, 1e6/cfg.Rate, want, err)
		}
	}
}

const driver = `name: Kafka
driverClass: io.openmessaging.benchmark.driver.kafka.KafkaBenchmarkDriver
replicationFactor: 3
reset: true
topicConfig: |
  min.insync.replicas=2
  retention.ms=600000
commonConfig: |
  bootstrap.servers=a:9092,b:9092
  request.timeout.ms=1200000
producerConfig: |
  acks=all
  linger.ms=1
  batch.size=131072
  max.in.flight.requests.per.connection=1
  retries=0
consumerConfig: |
  enable.auto.commit=false
  max.partition.fetch.bytes=10485760
`

func TestDriverFile(t *testing.T) {
	dir := writeFiles(t, map[string]string{"d.yaml": driver, "workload.yaml": "rate: 5\n",
		"pulsar.yaml": "driverClass: io.openmessaging.benchmark.driver.pulsar.PulsarBenchmarkDriver\n"})
	cfg := Config{Create: true, Groups: 1, Linger: time.Second, TopicConfigs: map[string]string{"retention.ms": "1"}}
	unused, err := ApplyDriverFile(filepath.Join(dir, "d.yaml"), &cfg, func(f string) bool { return f == "linger" })
	want := Config{Create: true, Groups: 1, Linger: time.Second, Brokers: []string{"a:9092", "b:9092"}, RF: 3,
		TopicConfigs: map[string]string{"retention.ms": "1", "min.insync.replicas": "2"}, BatchBytes: 131072,
		Client: ClientSettings{RequestTimeout: 20 * time.Minute, Tries: 1, MaxPartitionFetchBytes: 10 << 20}}
	if err != nil || !reflect.DeepEqual(cfg, want) ||
		!slices.Equal(unused, []string{"enable.auto.commit", "max.in.flight.requests.per.connection"}) {
		t.Errorf("got  %+v, %q, %v\nwant %+v", cfg, unused, err, want)
	}
	for name, part := range map[string]string{"workload.yaml": "want a driver file", "pulsar.yaml": "for Kafka"} {
		_, err := ApplyDriverFile(filepath.Join(dir, name), &cfg, nil)
		if !errors.Is(err, ErrUsage) || !strings.Contains(err.Error(), part) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A client.properties file sets the timeouts, and never makes a load invalid.
func TestClientProperties(t *testing.T) {
	dir := writeFiles(t, map[string]string{"p": "request.timeout.ms=30000\nretry.backoff.ms=1\nlinger.ms=5\n" +
		"metadata.max.age.ms=1000\nretries=many\nsasl.password=x\n"})
	cfg := Config{Brokers: []string{"a:9092"}, Client: ClientSettings{MetadataMaxAge: time.Minute}}
	unused := ApplyClientProperties(filepath.Join(dir, "p"), &cfg)
	if cfg.Client != (ClientSettings{RequestTimeout: 30 * time.Second, MetadataMaxAge: time.Minute}) ||
		cfg.Linger != 0 || !slices.Equal(unused, []string{"linger.ms", "retries", "retry.backoff.ms"}) {
		t.Errorf("%+v; unused: %q", cfg.Client, unused)
	}
}

func TestKeysOfOpenMessagingForksAreNoTypos(t *testing.T) {
	const file = "messageSize: 100\nproducerRate: 10\ntestDurationMinutes: 1\n"
	notes, err := read(t, file+"drainProducerRate: 0\npartitionsPerTopicList: [1, 4]\n", &Config{})
	if err != nil || len(notes) != 2 {
		t.Errorf("%q, %v", notes, err)
	}
}
