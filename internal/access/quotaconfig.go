package access

import (
	"cmp"
	"fmt"
	"strings"
)

// These are the keys of the two quotas, as Kafka names them.
const (
	ProduceRate = "producer_byte_rate"
	FetchRate   = "consumer_byte_rate"
)

// Name selects the users or the client ids to which a quota applies. The zero value ignores that part of a client's
// identity, so clients that differ only in that part share the quota.
type Name struct {
	// Default selects every name, and gives each name a quota of its own.
	Default bool   `json:"default,omitempty"`
	Text    string `json:"text,omitempty"`
}

func compareNames(a, b Name) int {
	switch {
	case a.Default == b.Default:
		return strings.Compare(a.Text, b.Text)
	case a.Default:
		return 1
	}
	return -1
}

// Entity says to which clients a quota applies.
type Entity struct {
	User   Name `json:"user,omitzero"`
	Client Name `json:"client,omitzero"`
}

// Quota limits the bytes per second that an entity's clients may produce to or fetch from each node.
type Quota struct {
	Entity
	Key  string `json:"key"` // ProduceRate or FetchRate
	Rate int64  `json:"rate,omitempty"`
}

func compareQuotas(a, b Quota) int {
	return cmp.Or(compareNames(a.User, b.User), compareNames(a.Client, b.Client), strings.Compare(a.Key, b.Key))
}

// Check returns ErrInvalid if the quota cannot be stored.
func (q Quota) Check() error {
	switch {
	case q.Entity == Entity{}:
		return fmt.Errorf("%w: a quota needs a user or a client id", ErrInvalid)
	case q.Key != ProduceRate && q.Key != FetchRate:
		return fmt.Errorf("%w: quota %q: want %s or %s", ErrInvalid, q.Key, ProduceRate, FetchRate)
	case q.Rate <= 0:
		return fmt.Errorf("%w: quota %s must be a whole number above 0", ErrInvalid, q.Key)
	}
	return cmp.Or(checkText("user name", cmp.Or(q.User.Text, wildcard)),
		checkText("client id", cmp.Or(q.Client.Text, wildcard)))
}

// QuotaOf returns the quota that applies to a client. As in Kafka, the user matters more than the client id, and a name
// takes precedence over a default. The user's name takes precedence over the alias.
func (p *Policy) QuotaOf(key string, who *Identity, client string) (Quota, bool) {
	clients := []Name{{Text: client}, {Default: true}, {}}
	if client == "" {
		clients = clients[1:]
	}
	users := []Name{{Text: who.User}, {Text: cmp.Or(who.Alias, who.User)}, {Default: true}, {}}
	if who.Alias == "" {
		users = users[1:]
	}
	for _, u := range users {
		for _, c := range clients {
			if q, found := p.Quotas.find(Quota{Entity: Entity{u, c}, Key: key}); found {
				return q, true
			}
		}
	}
	return Quota{}, false
}
