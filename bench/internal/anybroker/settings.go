package anybroker

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"dyno/bench/internal/conclusion"
	"dyno/internal/textfile"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// Settings holds the settings of a cluster by name. A setting that could not be read is absent.
type Settings map[string]string

// CompareSettings lists the settings of two clusters side by side.
func CompareSettings(a, b Settings) (list []conclusion.Setting) {
	for _, name := range []string{"version", "brokers", "replicas", "min.insync.replicas", "flushing",
		"compression.type", "quotas", "retention.bytes", "retention.ms", "segment.bytes", "TLS"} {
		s := conclusion.Setting{Name: name, A: cmp.Or(textfile.PrintableLine(a[name]), conclusion.Unknown),
			B: cmp.Or(textfile.PrintableLine(b[name]), conclusion.Unknown), State: conclusion.Unequal}
		if s.A == conclusion.Unknown || s.B == conclusion.Unknown {
			s.State = conclusion.Unknown
		} else if s.A == s.B {
			s.State = conclusion.Equal
		}
		list = append(list, s)
	}
	return list
}

// dynoSyncs is part of the documentation that a dyno broker returns for flush.messages. The value of that config has
// no effect in dyno, and looks like Kafka's default of never syncing.
const dynoSyncs = "synced before it is acknowledged"

// Settings reads the settings of the cluster and of its first topic. It must be called after CreateTopics.
func (c *Cluster) Settings(ctx context.Context) Settings {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, isDyno := c.topicConfigs(ctx)
	s["version"], s["quotas"] = c.version(ctx, isDyno), c.quotas(ctx)
	s["flushing"] = flushing(s["flush.messages"], s["flush.ms"], isDyno)
	s["brokers"], s["TLS"] = strconv.Itoa(len(c.brokers)), strconv.FormatBool(c.endpoint.TLS.On())
	if topics, err := c.admin.ListTopics(ctx, c.created[0]); err == nil && topics.Error() == nil {
		replicas := topics[c.created[0]].Partitions.NumReplicas()
		s["replicas"] = strconv.Itoa(replicas)
		if isDyno && s["min.insync.replicas"] == "0" { // 0 means a majority
			s["min.insync.replicas"] = strconv.Itoa(replicas/2 + 1)
		}
	}
	return s
}

// topicConfigs returns the effective configs of the first topic, and whether a dyno broker described them.
func (c *Cluster) topicConfigs(ctx context.Context) (s Settings, isDyno bool) {
	req := kmsg.NewPtrDescribeConfigsRequest()
	topic := kmsg.NewDescribeConfigsRequestResource()
	topic.ResourceType, topic.ResourceName = kmsg.ConfigResourceTypeTopic, c.created[0]
	req.Resources, req.IncludeDocumentation = append(req.Resources, topic), true
	s = Settings{}
	resp, err := req.RequestWith(ctx, c.client)
	if err != nil || len(resp.Resources) != 1 {
		return s, false
	}
	for _, config := range resp.Resources[0].Configs {
		if config.Value != nil && !config.IsSensitive {
			s[config.Name] = *config.Value
		}
		if doc := config.Documentation; config.Name == "flush.messages" && doc != nil {
			isDyno = strings.Contains(*doc, dynoSyncs)
		}
	}
	return s, isDyno
}

// flushing describes when a broker syncs records to disk, given the topic configs flush.messages and flush.ms.
func flushing(messages, ms string, isDyno bool) string {
	never := strconv.FormatInt(math.MaxInt64, 10)
	switch {
	case isDyno || messages == "1":
		return "syncs before it acknowledges"
	case messages == "" || ms == "":
		return ""
	case messages == never && ms == never:
		return "acknowledges without a sync"
	}
	return strings.ReplaceAll(fmt.Sprintf("flush.messages=%s, flush.ms=%s", messages, ms), never, "never")
}

// version describes the brokers' software. The protocol does not report a version, so it is inferred from the APIs that
// each broker offers.
func (c *Cluster) version(ctx context.Context, isDyno bool) string {
	answers, _ := c.admin.ApiVersions(ctx) // without an answer, the version is unknown
	found := map[string]bool{}
	for _, answer := range answers {
		if answer.Err != nil {
			return ""
		}
		name := "like Kafka " + strings.TrimPrefix(answer.VersionGuess(), "unknown custom version ")
		if isDyno {
			name = "dyno"
		}
		found[fmt.Sprintf("%s, with %d APIs", name, len(answer.Raw().ApiKeys))] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(found)), " and ")
}

// quotas lists the values of all client quotas, without naming the users and clients that they apply to.
func (c *Cluster) quotas(ctx context.Context) string {
	all, err := c.admin.DescribeClientQuotas(ctx, false, nil)
	if err != nil {
		return ""
	}
	found := map[string]bool{}
	for _, quota := range all {
		for _, v := range quota.Values {
			found[v.Key+"="+strconv.FormatFloat(v.Value, 'f', -1, 64)] = true
		}
	}
	return cmp.Or(strings.Join(slices.Sorted(maps.Keys(found)), ", "), "none")
}
