package adminhttp

import "github.com/prometheus/client_golang/prometheus"

func (c *collector) collectMetadataBudget(ch chan<- prometheus.Metric) {
	m := c.Meta.Image()
	gauge(ch, "dyno_metadata_bytes", "Size of all topics, configs, users, ACLs and quotas.", m.Bytes())
	gauge(ch, "dyno_metadata_budget_bytes", "Limit of dyno_metadata_bytes while this node is the controller.",
		c.Meta.BytesMax())
	p := m.Policy()
	entries := map[string]int{"acl": p.ACLs.Len(), "credential": p.Credentials.Len(), "quota": p.Quotas.Len()}
	for kind, n := range entries {
		gauge(ch, "dyno_access_entries", "ACLs, credentials and quotas of the cluster.", n, "kind", kind)
	}
}
