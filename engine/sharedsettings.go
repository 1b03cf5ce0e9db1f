package engine

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
)

// sharedSettings returns the settings that must agree on all nodes, except the broker configs. Nodes with different
// versions of dyno compare these texts, so a new format of a value needs a new name.
func (c *Config) sharedSettings(leases bool) map[string]string {
	set := func(list []string) []string { return slices.Compact(slices.Sorted(slices.Values(list))) }
	// The status page may be open to anyone, so it does not name users.
	digest := func(list []string) string {
		sum := crc32.ChecksumIEEE(fmt.Appendf(nil, "%q", list))
		return fmt.Sprintf("a list of %d with checksum %08x", len(list), sum)
	}
	transport := c.PeerTransport
	if transport == TransportGRPCStock {
		transport = TransportGRPC
	}
	settings := map[string]string{
		"security.authorization":    string(cmp.Or(c.Security.Authorization, AuthorizationOff)),
		"security.super_users":      digest(set(c.Security.SuperUsers)),
		"security.session_lifetime": c.Security.SessionLifetime.String(),
		"admin_tls":                 strconv.FormatBool(c.Security.AdminTLS != nil),
		"peer_tls":                  strconv.FormatBool(c.PeerTLS != nil),
		"peer_tls.transitional":     strconv.FormatBool(c.Security.PeerPlaintext),
		"timeouts":                  string(cmp.Or(c.Timeouts, TimeoutsLAN)),
		"transport":                 string(transport),
		"leases":                    strconv.FormatBool(leases),
	}
	var names []string
	for _, l := range c.listeners() {
		names = append(names, l.Name)
		prefix := "listeners." + l.Name
		settings[prefix+".tls"] = strconv.FormatBool(l.TLS != nil)
		settings[prefix+".mechanisms"] = strings.Join(set(l.Mechanisms), ",")
		settings[prefix+".principal_rules"] = digest(l.PrincipalRules)
		if l.TLS != nil {
			settings[prefix+".client_auth"] = l.TLS.ClientAuth.String()
		}
	}
	settings["listeners"] = strings.Join(set(names), ",")
	return settings
}
