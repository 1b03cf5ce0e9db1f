package access

import (
	"cmp"
	"maps"
	"strings"
	"sync"
	"time"

	"dyno/internal/mutant"
)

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
