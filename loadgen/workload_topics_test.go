package loadgen_test

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen"
)

const shapedWorkload = `rate: 2000
records: 3000
size: 300
partitions: 2
topic-weights: [3, 2, 1]
topic-shapes:
  0: size=10=1,5000=1 partitions=3 run=10 header-bytes=20
  2: keys=uniform:7 tombstones=0.2
    cleanup.policy=compact
`

func (l *learnLab) readShaped(text string, cfg *loadgen.Config, given ...string) error {
	l.must(os.WriteFile(l.out, []byte(text), 0o600))
	cfg.Brokers, cfg.Topic, cfg.Create, cfg.Verify, cfg.ProbeDuration = l.cluster.ListenAddrs(), "own", true, true, -1
	cfg.BufferedBytesMax = cmp.Or(cfg.BufferedBytesMax, 1<<20)
	_, err := loadgen.ReadWorkload(l.out, cfg, func(flag string) bool { return len(given) > 0 && flag == given[0] })
	return errors.Join(err, cfg.Validate())
}

// kinds runs a load, and counts its records by topic, size of the value, size of the key and first record header.
func (l *learnLab) kinds(cfg loadgen.Config) map[string]float64 {
	r, err := loadgen.Run(l.Context(), cfg)
	if l.must(err); r.Acked != cfg.Records || r.Violation() != "" || r.Lost == nil {
		l.Fatalf("%d records are acknowledged, violation %q", r.Acked, r.Violation())
	}
	counts, cl := map[string]float64{}, l.client(kgo.ConsumeTopics(cfg.TopicNames()...))
	for n := int64(0); n < cfg.Records; {
		for r := range l.poll(cl).RecordsAll() {
			if string(r.Key) == "dyno-load-end" {
				continue
			}
			padding := 0
			if len(r.Headers) > 0 && r.Headers[0].Key != loadgen.ProofHeader {
				padding = len(r.Headers[0].Key) + len(r.Headers[0].Value)
			}
			counts[fmt.Sprint(r.Topic, " ", len(r.Value), len(r.Key), padding)]++
			n++
		}
	}
	return counts
}

func (l *learnLab) poll(cl *kgo.Client) kgo.Fetches {
	fetches := cl.PollFetches(l.Context())
	l.must(fetches.Err())
	return fetches
}

func TestTopicShapes(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		var cfg loadgen.Config
		l.must(l.readShaped(shapedWorkload, &cfg))
		got := l.kinds(cfg)
		for kind, want := range map[string]float64{"own-0 10 0 20": 750, "own-0 5000 0 20": 750, "own-1 300 0 0": 1000,
			"own-2 300 16 0": 400, "own-2 0 16 0": 100} {
			l.near(kind, got[kind], want, 0.15)
		}
		if len(got) != 5 || len(l.cluster.PartitionInfos("own-0")) != 3 ||
			len(l.cluster.PartitionInfos("own-1")) != 2 ||
			*l.cluster.TopicInfo("own-2").Configs["cleanup.policy"] != "compact" {
			l.Errorf("the records are %v, or the topics were not created as the shapes say", got)
		}
	})
}

func TestAFlagOverridesTopicShapes(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cfg := loadgen.Config{Workload: loadgen.Workload{Size: loadgen.Size{Fixed: 77}}}
		l.must(l.readShaped(shapedWorkload, &cfg, "size"))
		l.near("the records of topic 0 with the flag's size", l.kinds(cfg)["own-0 77 0 20"], 1500, 0.05)
	})
}

// The default max.message.bytes of one topic must not limit the batches of another topic.
func TestTopicWithLargeRecords(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cfg := loadgen.Config{BufferedBytesMax: 8 << 20}
		l.must(l.readShaped("rate: 10\nrecords: 8\nsize: 50\ntopic-weights: [1, 1]\n"+
			"topic-shapes: {0: size=1500000 max.message.bytes=2000000}", &cfg))
		l.near("the large records", l.kinds(cfg)["own-0 1500000 0 0"], 4, 0.25)
	})
}

func TestTopicShapesAcceptWhatALoadAccepts(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		l.must(l.readShaped(shapedWorkload, &loadgen.Config{Tombstones: 0.1}, "tombstones"))
		keyless := loadgen.Config{Workload: loadgen.Workload{Keys: loadgen.Keys{Kind: "none"}}}
		l.must(l.readShaped(strings.Replace(shapedWorkload, "cleanup.policy=compact", "", 1), &keyless, "keys"))
		var cfg loadgen.Config
		l.must(l.readShaped("rate: 1000\nrecords: 100\ntopic-weights: [1, 1]\n"+
			"topic-shapes: {0: size=lognormal:500}", &cfg))
		if kinds := l.kinds(cfg); len(kinds) < 20 {
			l.Errorf("the records are %v, want many sizes", kinds)
		}
	})
}

func TestNotesAboutRuns(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		cfg := loadgen.Config{Spread: 1000}
		l.must(l.readShaped("rate: 1000\nrecords: 300\ntopic-weights: [1, 1]\ntopic-shapes: {0: run=1000}", &cfg))
		r, err := loadgen.Run(l.Context(), cfg)
		l.must(err)
		for _, want := range []string{"sticky-bytes is ignored", "1 of 2 topics get fewer than 10 runs"} {
			if !strings.Contains(fmt.Sprint(r.Detail.Notes), want) {
				l.Errorf("the notes %q lack %q", r.Detail.Notes, want)
			}
		}
	})
}

func TestInvalidTopicShapes(t *testing.T) {
	inLearnLab(t, func(l *learnLab) {
		for shapes, want := range map[string]string{
			"{2: size=5}":                 "the 2 topics are numbered from 0",
			"{a: size=5}":                 "want a number from 0",
			"{0: sise=5}":                 "sise: unknown name",
			"{0: size=5 size=6}":          "each name only once",
			"{0: size=1GB}":               "want 1 to 16777216 bytes",
			"{0: size=lognormal:x}":       "lognormal:MEAN",
			"{0: run=0}":                  "want a whole number above 0",
			"{1: keys=some}":              "(topic 1 of topic-shapes)",
			"{0: tombstones=0.5}":         "records with keys",
			"{0: header-bytes=1}":         "header-bytes 1",
			"{0: cleanup.policy=compact}": "needs generated keys",
		} {
			err := l.readShaped("rate: 5\ntopic-weights: [1, 1]\ntopic-shapes: "+shapes, new(loadgen.Config))
			if !errors.Is(err, loadgen.ErrUsage) || !strings.Contains(err.Error(), want) {
				l.Errorf("%s: error %v, want %q", shapes, err, want)
			}
		}
	})
}
