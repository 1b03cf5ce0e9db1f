package access

import (
	"fmt"
	"math"
	"testing"
	"testing/synctest"
	"time"
)

func TestQuotaPrecedence(t *testing.T) {
	user, client, every := Name{Text: "ann"}, Name{Text: "app"}, Name{Default: true}
	order := []Entity{
		{user, client}, {user, every}, {User: user}, {every, client}, {every, every}, {User: every},
		{Client: client}, {Client: every},
	}
	g := newTestGuard(Off)
	for _, e := range append(order, Entity{User: Name{Text: "bob"}}, Entity{Client: Name{Text: "other"}}) {
		g.apply(Change{SetQuotas: []Quota{{e, ProduceRate, 1}}})
	}
	for _, want := range order {
		if q, _ := g.policy.QuotaOf(ProduceRate, ann, "app"); q.Entity != want {
			t.Fatalf("got %+v, want %+v", q.Entity, want)
		}
		if _, found := g.policy.QuotaOf(FetchRate, ann, "app"); found {
			t.Fatal("a quota for producing applies to fetching")
		}
		g.apply(Change{RemoveQuotas: []Quota{{Entity: want, Key: ProduceRate}}})
	}
	if q, found := g.policy.QuotaOf(ProduceRate, ann, "app"); found {
		t.Errorf("the quota of another client applies: %+v", q)
	}
}

// Clients share a quota if they agree in the parts that the quota's entity has.
func TestSharedQuotas(t *testing.T) {
	every := Name{Default: true}
	for _, c := range []struct {
		entity       Entity
		user, client string
		shared       bool
	}{
		{Entity{User: every}, "ann", "other", true}, {Entity{User: every}, "bob", "app", false},
		{Entity{Client: every}, "bob", "app", true}, {Entity{Client: every}, "ann", "other", false},
		{Entity{every, every}, "ann", "other", false}, {Entity{every, every}, "ann", "app", true},
	} {
		g, q := newTestGuard(Off), Quota{c.entity, ProduceRate, 1000}
		g.Throttle(q, "ann", "app", 100_000)
		if pause := g.Throttle(q, c.user, c.client, 1); (pause > 0) != c.shared {
			t.Errorf("%+v: pause %v", c, pause)
		}
	}
}

func TestThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, q := newTestGuard(Off), Quota{Entity{User: Name{Default: true}}, ProduceRate, 1000}
		want := func(what string, bytes int, pause time.Duration) {
			if got := g.Throttle(q, "ann", "", bytes); got != pause {
				t.Errorf("%s: pause %v, want %v", what, got, pause)
			}
		}
		want("the burst", 1000, 0)
		want("an excess", 500, 500*time.Millisecond)
		time.Sleep(time.Hour)
		want("after a long rest", 3000, 2*time.Second)
		want("a huge excess", math.MaxInt32, ThrottleMax)
		q.Rate = 1
		for range 10 {
			want("an excess of centuries", math.MaxInt32, ThrottleMax)
		}
		q.Rate = 2000
		want("a new quota", 2000, 0)
	})
}

func TestBucketsAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, q := newTestGuard(Off), Quota{Entity{Client: Name{Default: true}}, ProduceRate, 1000}
		for i := range bucketsMax + 100 {
			g.Throttle(q, "", fmt.Sprint(i), 1)
		}
		full := len(g.buckets.used)
		time.Sleep(time.Minute)
		if g.Throttle(q, "", "late", 1); full != bucketsMax+1 || len(g.buckets.used) != 1 {
			t.Errorf("%d buckets, and %d after a minute", full, len(g.buckets.used))
		}
	})
}
