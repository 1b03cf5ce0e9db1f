package access

import "dyno/internal/mutant"

// LogChange logs who has changed which users, ACLs and quotas, with one line for each entry and without a rate limit.
// err is the result of the change. A failed change is logged too, because it may have been applied in part or late.
func (g *Guard) LogChange(who *Identity, c *Change, err error) {
	if mutant.SilentChange.On() {
		return
	}
	log := g.cfg.Log.With("by", userPrefix+who.User, "from", who.Host)
	message := "access changed"
	if err != nil {
		log, message = log.With("err", err), "access change not confirmed"
	}
	for i, verb := range []string{"remove", "set"} {
		for _, a := range [][]ACL{c.RemoveACLs, c.AddACLs}[i] {
			log.Info(message, "change", verb+" ACL", "principal", a.Principal, "host", a.Host,
				"permission", a.Permission, "operation", a.Operation, "resource", a.Resource, "pattern", a.Pattern,
				"name", a.Name)
		}
		for _, k := range [][]Credential{c.RemoveCredentials, c.SetCredentials}[i] {
			log.Info(message, "change", verb+" password", "user", k.User, "mechanism", k.Mechanism)
		}
		for _, q := range [][]Quota{c.RemoveQuotas, c.SetQuotas}[i] {
			log.Info(message, "change", verb+" quota", "user", q.User.label(), "client_id", q.Client.label(),
				"key", q.Key, "rate", q.Rate)
		}
	}
}

func (n Name) label() string {
	if n.Default {
		return "(default)"
	}
	return n.Text
}
