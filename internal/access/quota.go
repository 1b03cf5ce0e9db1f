package access

import (
	"cmp"
	"fmt"
	"maps"
	"strings"
	"sync"
	"time"

	"dyno/internal/mutant"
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

const (
	// burst is how much of its unused quota a client may save up.
	burst = time.Second
	// excessMax is how far a client may be ahead of its quota and still be served. Without this tolerance, the fastest
	// of several clients that share a quota would get all of the quota.
	excessMax = 10 * time.Second
	// ThrottleMax limits the throttle time of one response. A larger excess is carried over to the next requests.
	ThrottleMax = 5 * time.Minute
	// bucketsMax limits the clients whose usage is tracked separately. Further clients share one bucket.
	bucketsMax = 100_000
)

// buckets tracks the recent usage of each client that has a quota.
type buckets struct {
	mu      sync.Mutex // guards the fields below
	used    map[bucketKey]bucket
	sweptAt time.Time
}

type bucketKey struct{ key, user, client string }

// bucket is a token bucket in the form of a time: at paidAt, the quota has covered all bytes counted so far.
type bucket struct {
	paidAt time.Time
	rate   int64
}

// Throttle counts bytes against the quota q, which QuotaOf has returned for the same client. It returns how long the
// client must pause in order to stay within the quota. It does not retain the client id.
func (g *Guard) Throttle(q Quota, user, client string, bytes int) time.Duration {
	pause := min(g.take(q, user, client, bytes), ThrottleMax)
	if pause > 0 {
		g.count.throttles.Add(1)
		g.count.throttled.Add(int64(pause))
	}
	return pause
}

// Overdue returns how long a client's next request must wait before it is served. The result is 0 unless the client has
// exceeded its quota by more than excessMax, for example by opening a new connection instead of pausing.
func (g *Guard) Overdue(q Quota, user, client string) time.Duration {
	return max(0, g.take(q, user, client, 0)-excessMax)
}

func (g *Guard) take(q Quota, user, client string, bytes int) time.Duration {
	if mutant.NoThrottle.On() {
		return 0
	}
	k := bucketKey{key: q.Key}
	if q.User != (Name{}) {
		k.user = cmp.Or(q.User.Text, user) // The quota may name an alias that several users share.
	}
	if q.Client != (Name{}) {
		k.client = strings.Clone(client[:min(len(client), textBytesMax)])
	}
	return max(0, g.buckets.take(k, q.Rate, bytes).Truncate(time.Millisecond))
}

// take returns the time until the quota has covered the bytes. The result is negative if the client has saved up.
func (b *buckets) take(k bucketKey, rate int64, bytes int) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	full := now.Add(-burst)
	if now.Sub(b.sweptAt) > 10*burst { // A full bucket behaves like a missing bucket.
		maps.DeleteFunc(b.used, func(_ bucketKey, u bucket) bool { return u.paidAt.Before(full) })
		b.sweptAt = now
	}
	if _, known := b.used[k]; !known && len(b.used) >= bucketsMax {
		k.client = ""
	}
	if b.used == nil {
		b.used = map[bucketKey]bucket{}
	}
	u := b.used[k]
	if u.rate != rate || u.paidAt.Before(full) { // Changing a quota forgives the excess under the old quota.
		u = bucket{full, rate}
	}
	u.paidAt = u.paidAt.Add(time.Duration(bytes) * time.Second / time.Duration(rate))
	b.used[k] = u
	return u.paidAt.Sub(now)
}
