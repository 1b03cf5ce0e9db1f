package learn

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/internal/paging"
)

// The workload copies these topic configs, because they decide which records a broker accepts and how it stores them.
// Retention is not copied, because it could delete records before they are verified.
const (
	policyConfig = "cleanup.policy"
	codecConfig  = "compression.type"
	sizeConfig   = "max.message.bytes"
)

// removedMin is the share of missing records above which a topic counts as compacted.
const removedMin = 0.005

// config is the value of a topic config.
type config struct {
	value string
	own   bool // the topic overrides the brokers' default
}

// readConfigs reads the topics' configs. Without them, gaps in the offsets reveal the compacted topics later.
func (s *source) readConfigs(ctx context.Context) {
	defer s.meter.restrict(s.meter.left() / 16)()
	for page := range paging.Split(s.topics, func(t *topic) int { return len(t.wireName) }) {
		causes, err := s.readConfigPage(ctx, page)
		for _, t := range page {
			if t.configs != nil || ctx.Err() != nil {
				continue
			}
			cause := cmp.Or(causes[t.wireName], err, errors.New("the response lacks the topic"))
			if errors.Is(cause, kerr.TopicAuthorizationFailed) {
				cause = errors.New("this user lacks the right DescribeConfigs")
			}
			s.report.notef("not measured: the configs of topic %s, such as its cleanup.policy and its "+
				"compression.type: %v", t.name, cause)
		}
	}
}

// readConfigPage returns the errors of single topics by name, or the error of the whole request.
func (s *source) readConfigPage(ctx context.Context, page []*topic) (map[string]error, error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	req, byName := kmsg.NewPtrDescribeConfigsRequest(), map[string]*topic{}
	for _, t := range page {
		byName[t.wireName] = t
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{
			ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: t.wireName})
	}
	resp, err := req.RequestWith(ctx, s.cl)
	if err != nil {
		return nil, err
	}
	causes := map[string]error{}
	for _, r := range resp.Resources {
		t := byName[r.ResourceName]
		causes[r.ResourceName] = kerr.ErrorForCode(r.ErrorCode)
		if t == nil || r.ErrorCode != 0 {
			continue
		}
		t.configs = map[string]config{}
		for _, c := range r.Configs {
			own := c.Source == kmsg.ConfigSourceDynamicTopicConfig
			wanted := own || c.Name == policyConfig || c.Name == codecConfig
			if c.Value != nil && wanted {
				t.configs[c.Name] = config{*c.Value, own}
			}
		}
	}
	return causes, nil
}

func (t *topic) compacts() bool { return strings.Contains(t.configs[policyConfig].value, "compact") }

// ownCodec returns the codec with which the brokers store the topic's batches, unless they keep the producer's codec.
func (t *topic) ownCodec() (codec int, ok bool) {
	name := t.configs[codecConfig].value
	if name == "uncompressed" {
		return 0, true
	}
	codec = slices.Index(codecNames[:], name)
	return codec, codec > 0
}

// fitConfigs chooses the configs of each topic, and reports the source's other configs.
func (w *workload) fitConfigs(r *report) {
	for _, m := range w.models {
		m.configs = map[string]string{}
		m.fitPolicy(w.tally.ofTopic(m.source).removed(), r)
		if _, own := m.source.ownCodec(); own {
			m.configs[codecConfig] = m.source.configs[codecConfig].value
		}
		if _, largest := m.Sizes.Bounds(); largest+m.HeaderBytes > messageBytesDefault {
			m.configs[sizeConfig] = strconv.Itoa((largest + m.HeaderBytes) * 9 / 8)
		}
		var omitted []string
		for name, c := range m.source.configs {
			fitted := name == policyConfig || name == codecConfig || m.configs[name] != ""
			if c.own && !fitted {
				omitted = append(omitted, name)
			}
		}
		slices.Sort(omitted)
		if len(omitted) > 0 {
			r.differf("topic %s sets %s, which the workload does not copy: add --topic-config", m.source.name,
				strings.Join(omitted, ", "))
		}
	}
}

// fitPolicy chooses the topic's cleanup policy, given the share of its own records that compaction has removed.
func (m *topicModel) fitPolicy(removed float64, r *report) {
	name := m.source.name
	switch {
	case removed > removedMin:
		r.differf("topic %s is compacted, and %s of the period's records are gone: they count in the rate, but "+
			"the sizes, keys and batches are those of the remaining records; a shorter --last avoids this",
			name, percent(removed))
	case m.source.compacts():
		r.notef("topic %s is compacted, but the period's records are still complete", name)
	default:
		return
	}
	switch {
	case m.Keys == "none":
		r.differf("the workload does not compact topic %s, because no keys are known for it", name)
	case m.source.compacts() && strings.Contains(m.source.configs[policyConfig].value, "delete"):
		m.configs[policyConfig] = "compact,delete"
	default:
		m.configs[policyConfig] = "compact"
	}
}

// sharedConfigs returns the configs that all topics have.
func (w *workload) sharedConfigs() map[string]string {
	shared := maps.Clone(w.models[0].configs)
	for _, m := range w.models {
		maps.DeleteFunc(shared, func(name, value string) bool { return m.configs[name] != value })
	}
	return shared
}
