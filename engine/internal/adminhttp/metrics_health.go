package adminhttp

import (
	"cmp"
	"crypto/x509"
	"slices"
	"strconv"

	"github.com/prometheus/client_golang/prometheus"

	"dyno/engine/internal/diagnosis"
	"dyno/internal/access"
	"dyno/internal/problem"
)

// Clients choose the names of topics and groups, so these limits bound a node's series. dyno_metrics_left_out counts
// the rest.
const (
	metricTopicsMax = 500 // the largest topics on the node
	metricGroupsMax = 500 // pairs of a group and a topic: the stuck ones first, then those with the largest lag
)

// serverCollector exports all dyno-specific metrics. It also works while the node starts.
type serverCollector struct{ *Server }

// Describe implements prometheus.Collector. It sends no descriptors, so each metric is declared only in Collect.
func (c serverCollector) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (c serverCollector) Collect(ch chan<- prometheus.Metric) {
	n := c.parts.Load()
	if n != nil { // before Health, which can wait for other nodes
		n.Collector().Collect(ch)
		collectTopics(ch, c.meter.read(n))
	}
	h := c.Health()
	if n == nil { // A node without a majority never finishes starting. Its replica of the metadata has no leader.
		gauge(ch, "dyno_raft_leaderless", leaderlessHelp, diagnosis.ProblemCounts(h)[diagnosis.NoMajority])
	}
	gauge(ch, "dyno_serving", "1 while the node serves clients, and 0 while it starts.", oneIf(c.Life.Serving()))
	gauge(ch, "dyno_logs_lost", "Damaged WALs that this node has left behind in its data directory.", c.Dir.Meta().Life)
	gauge(ch, "dyno_logs_lost_on_disk", "Damaged WALs whose files have not been deleted yet.", c.Dir.OldLogs())
	if d := c.disk(); d.FreeBytes >= 0 && d.SizeBytes > 0 {
		gauge(ch, "dyno_disk_free_bytes", "Free space on the file system of the data directory.", d.FreeBytes)
		gauge(ch, "dyno_disk_size_bytes", "Size of the file system of the data directory.", d.SizeBytes)
	}
	collectHealth(ch, h)
	collectProblems(ch, c.Problems.List())
	gauge(ch, "dyno_build_info", "Always 1. The label holds the version of dyno.", 1, "version", c.Version)
	for port, u := range c.Certificates.Last() {
		collectExpiry(ch, port, "cert", u.Chain)
		collectExpiry(ch, port, "ca", u.CAs)
	}
	if c.Guard != nil {
		collectAccess(ch, c.Guard.Stats())
	}
}

func collectExpiry(ch chan<- prometheus.Metric, port, file string, list []*x509.Certificate) {
	if len(list) > 0 {
		first := slices.MinFunc(list, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) })
		gauge(ch, "dyno_certificate_expiry_timestamp_seconds", "When the first certificate of a file in use expires.",
			first.NotAfter.Unix(), "port", port, "file", file)
	}
}

func collectProblems(ch chan<- prometheus.Metric, list []problem.Cases) {
	counts := map[*problem.Kind]int{}
	for _, c := range list {
		counts[c.Kind] = c.Count
	}
	for _, k := range problem.Kinds {
		gauge(ch, "dyno_node_problems", "Cases of each problem that this node has found in itself.", counts[k],
			"kind", k.Name, "critical", strconv.FormatBool(k.Critical))
	}
}

func collectAccess(ch chan<- prometheus.Metric, s access.Stats) {
	count(ch, "dyno_logins_total", "Successful logins with a password.", s.Logins)
	count(ch, "dyno_logins_failed_total", "Failed logins and failed TLS handshakes of clients.", s.FailedLogins)
	count(ch, "dyno_access_denied_total", "Operations that no ACL allows, also in audit mode.", s.Denials)
	count(ch, "dyno_quota_throttles_total", "Responses that told a client to pause because of a quota.", s.Throttles)
	count(ch, "dyno_quota_throttle_seconds_total", "Sum of the pauses because of quotas.", s.Throttled.Seconds())
}

func oneIf(condition bool) int {
	if condition {
		return 1
	}
	return 0
}

func collectLeftOut(ch chan<- prometheus.Metric, kind string, count int) {
	gauge(ch, "dyno_metrics_left_out", "Topics, or groups by topic, that exceed the limit on series.",
		count, "kind", kind)
}

func collectTopics(ch chan<- prometheus.Metric, topics []localTopic) {
	slices.SortStableFunc(topics, func(a, b localTopic) int { return cmp.Compare(b.Bytes, a.Bytes) })
	for _, t := range topics[:min(len(topics), metricTopicsMax)] {
		gauge(ch, "dyno_topic_size_bytes", "Size of the topic's replicas on this node.", t.Bytes, "topic", t.name)
		count(ch, "dyno_topic_received_records_total", "Records that this node committed as a leader.",
			t.total.RecordsIn, "topic", t.name)
		count(ch, "dyno_topic_received_bytes_total", "Bytes of the batches that this node committed as a leader.",
			t.total.BytesIn, "topic", t.name)
		count(ch, "dyno_topic_sent_bytes_total", "Bytes of the batches that this node sent to consumers.",
			t.total.BytesOut, "topic", t.name)
	}
	collectLeftOut(ch, "topics", max(0, len(topics)-metricTopicsMax))
}

// collectHealth exports this node's view of the cluster. Only a group's coordinator exports the group.
func collectHealth(ch chan<- prometheus.Metric, h *diagnosis.Health) {
	const name, help = "dyno_health_problems", "Cases of each problem in the whole cluster, as on the status page."
	for kind, cases := range diagnosis.ProblemCounts(h) {
		gauge(ch, name, help, cases, "kind", kind)
	}
	for _, n := range h.Nodes {
		gauge(ch, "dyno_node_down", "1 if a node of the cluster does not answer this node.",
			oneIf(n.State == diagnosis.StateDown), "peer", strconv.Itoa(int(n.Node)))
	}
	own := 0
	for _, g := range h.Groups {
		if g.Coordinator != h.Seen || g.Topic == "" {
			continue
		}
		own++
		if own > metricGroupsMax {
			continue
		}
		if g.Lag >= 0 {
			gauge(ch, "dyno_group_lag_records", "Records after the group's committed offsets.", g.Lag,
				"group", g.Name, "topic", g.Topic)
		}
		gauge(ch, "dyno_group_stuck_partitions", "Partitions in which the group has left records unread for a minute "+
			"without committing a new offset.", len(g.Stuck), "group", g.Name, "topic", g.Topic)
	}
	collectLeftOut(ch, "groups", max(0, own-metricGroupsMax)+diagnosis.OwnGroupsLeftOut(h))
}
