package ratesearch

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"dyno/bench/internal/anybroker"
	"dyno/bench/internal/lab"
	"dyno/loadgen"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// topics manages the topics of a search on an existing cluster. It creates them with a bounded retention, makes sure
// that retention does not delete a trial's records before they are verified, and deletes the topics at the end. It
// changes only topics that the search has created. It is not safe for concurrent use.
type topics struct {
	cfg     *Config
	lab     *lab.Lab
	names   []string
	cluster *anybroker.Cluster // nil until the first trial
	first   kadm.ListedOffsets // the end offsets before the first trial
	// ids maps the name of each topic that the search has created to its id. The ids are saved with the trials, so
	// that a resumed search recognizes its topics.
	ids      map[string]string
	saved    bool // whether a trial of this invocation has saved the ids
	violated bool // whether a trial has found a violation
}

// open connects to the cluster, and creates the missing topics if the configuration asks for that.
func (t *topics) open(ctx context.Context, spec *lab.LoadSpec) error {
	load, err := spec.Config()
	if err != nil {
		return err
	}
	t.names = load.TopicNames()
	probe, err := loadgen.Connect(ctx, load) // its errors say what is wrong with an address or a login
	if err != nil {
		return err
	}
	probe.Close()
	t.cluster, err = anybroker.Connect(ctx, anybroker.Endpoint{Brokers: load.Brokers, TLS: load.TLS, SASL: load.SASL})
	if err != nil {
		return err
	}
	t.first = t.cluster.EndOffsets(ctx, t.names...)
	if !t.cfg.Create {
		return nil
	}
	found, err := t.cluster.ListTopics(ctx, t.names...)
	if err != nil {
		return err
	}
	var missing []string
	for _, name := range t.names {
		if errors.Is(found[name].Err, kerr.UnknownTopicOrPartition) {
			missing = append(missing, name)
		} else if t.ids[name] == found[name].ID.String() {
			t.cluster.Adopt(name)
		} else if t.cfg.Delete {
			t.lab.CautionOnce("--delete keeps the topics that existed before the search")
		}
	}
	if len(missing) == 0 {
		return nil
	}
	load.TopicConfigs = anybroker.BoundedConfigs(&load)
	load.Topic, load.Topics = strings.Join(missing, ","), 0
	return t.cluster.RequestTopics(ctx, load)
}

// manage returns a loader that prepares the topics before it calls the given loader.
func (t *topics) manage(load loader) loader {
	return func(ctx context.Context, name string, spec lab.LoadSpec) (*lab.LoadResult, map[string]float64, error) {
		if t.cluster == nil {
			if err := t.open(ctx, &spec); err != nil {
				return nil, nil, err
			}
		}
		if spec.Live = !t.retain(ctx, &spec); spec.Live {
			t.lab.CautionOnce("some trials may have exceeded the topic's retention.bytes, so they were verified " +
				"during their load, which adds a consumer; a new topic with --create --delete avoids that")
		}
		res, values, err := load(ctx, name, spec)
		if err != nil {
			return res, values, err
		}
		t.violated = t.violated || res.Violation != ""
		if v := res.Detail.Verification; v != nil && v.Unchecked > 0 {
			t.lab.CautionOnce("retention deleted some records before they were verified")
		}
		return res, values, nil
	}
}

// retain reports whether the topics will keep all records of a trial. If a topic of the search would not, retain raises
// its retention.bytes, unless the workload has chosen that config.
func (t *topics) retain(ctx context.Context, spec *lab.LoadSpec) bool {
	// The margin allows for an error of the estimate. The headroom spares the next trials a change of the config.
	const margin, headroom = 1.25, 2
	limits := t.cluster.Retention(ctx, t.names...)
	if len(limits) == 0 {
		return true
	}
	need := t.busiestShare(ctx) * bytesPerSecond(spec) * (spec.Warmup + spec.Window).Seconds()
	chosen := spec.Shape != nil && spec.Shape.TopicConfigs["retention.bytes"] != ""
	for name, limit := range limits {
		tooSmall := float64(limit) < margin*need
		if !tooSmall {
			continue
		}
		mayRaise := !chosen && slices.Contains(t.cluster.Created(), name)
		if !mayRaise || t.cluster.SetRetention(ctx, name, int64(headroom*need)) != nil {
			return false
		}
	}
	return true
}

// busiestShare returns the largest share of the records that one partition has received in the trials so far. Before
// the first trial it uses the older records, and it returns 1 if there are none.
func (t *topics) busiestShare(ctx context.Context) float64 {
	ends := t.cluster.EndOffsets(ctx, t.names...)
	for _, from := range []kadm.ListedOffsets{t.first, nil} {
		var most, total int64
		ends.Each(func(end kadm.ListedOffset) {
			n := max(end.Offset-max(from[end.Topic][end.Partition].Offset, 0), 0)
			most, total = max(most, n), total+n
		})
		if total > 0 {
			return float64(most) / float64(total)
		}
	}
	return 1
}

// unsavedIDs returns the ids of the topics that this invocation has created. Later calls return nil.
func (t *topics) unsavedIDs() map[string]string {
	if t.cluster == nil || t.saved {
		return nil
	}
	t.saved = true
	return t.cluster.TopicIDs
}

// close deletes the search's topics if the configuration asks for that, even if ctx has ended. A topic that cannot be
// deleted is only a warning, so that the result is not lost.
func (t *topics) close(ctx context.Context) {
	if t.cluster == nil {
		return
	}
	defer t.cluster.Close()
	switch created := t.cluster.Created(); {
	case !t.cfg.Delete || len(created) == 0:
	case t.violated:
		t.lab.Warn(fmt.Sprintf("topic %s is kept, because it holds the evidence of a violation",
			strings.Join(created, ", ")))
	default:
		if err := t.cluster.DeleteTopics(ctx); err != nil {
			t.lab.Warn(err.Error())
		}
	}
}
