package coordinator

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"dyno/engine/ids"
)

// loads holds functions that create n groups, offsets or members through requests.
var loads = map[string]func(b *bench, n int){
	"groups": func(b *bench, n int) {
		for i := range n {
			b.want("commit", b.commitTo(fmt.Sprint("group-", i), 1), codeNone)
		}
	},
	"offsets": func(b *bench, n int) {
		b.topics["t"] = TopicInfo{topics["t"].ID, n}
		for p := range int32(n) {
			b.want("commit", b.client().commit("t", p, 1), codeNone)
			b.read("t", p)
		}
	},
	"groups-of-one-consumer": func(b *bench, n int) {
		for i := range n {
			b.want("join", b.joinGroup(fmt.Sprint(i), "member", "t").code, codeNone)
		}
	},
	"consumers": func(b *bench, n int) { b.joinMany(n) },
	"classic-members": func(b *bench, n int) {
		b.set.MembersMax, b.set.InitialDelay = math.MaxInt32, 0
		leader := b.client("t")
		leader.join()
		answers := make(chan joinResult, n)
		for range n {
			r := b.client("t").request()
			r.Version = 3 // needs no member id
			b.join(r, Client{}, answers)
		}
		leader.join()
		for range n {
			a := <-answers
			synced := b.Sync(nil, &kmsg.SyncGroupRequest{Group: "g", MemberID: a.id, Generation: a.generation})
			b.want("sync", synced.ErrorCode, codeNone)
			b.want("commit", (&client{b: b, id: a.id, generation: a.generation}).commit("t", 0, 1), codeNone)
		}
	},
}

// joinMany lets n members with two different subscriptions join and get their shares of 4n+1 partitions.
func (b *bench) joinMany(n int) (list []*reader) {
	b.set.MembersMax, b.topics["t"] = math.MaxInt32, TopicInfo{topics["t"].ID, 4 * n}
	for i := range n {
		list = append(list, b.joinGroup("", fmt.Sprint(i), []string{"t", "u"}[:1+i%2]...))
	}
	b.mu.Lock()
	b.groups["g"].assignedAt = time.Time{} // as if the heartbeat interval had passed
	b.mu.Unlock()
	for _, r := range slices.Repeat(list, 3) {
		r.beat()
		b.want("heartbeat", r.code, codeNone)
	}
	return list
}

// BenchmarkScaling creates state and loads it again. Ten times the size should cost at most 15 times as much.
func BenchmarkScaling(b *testing.B) {
	for _, name := range slices.Sorted(maps.Keys(loads)) {
		for _, n := range []int{1000, 10_000} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				b.ReportAllocs()
				for b.Loop() {
					bed := newBench(b)
					open := func() {
						for bed.start(); bed.State() == ErrLoading; {
							runtime.Gosched()
						}
					}
					open()
					loads[name](bed, n)
					open()
					bed.Close()
				}
			})
		}
	}
}

func TestAllocationsScaleLinearly(t *testing.T) {
	for name, load := range loads {
		allocated := func(n int) uint64 {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			inBubble(t, func(b *bench) { load(b, n) })
			runtime.ReadMemStats(&after)
			return after.TotalAlloc - before.TotalAlloc
		}
		if few, many := allocated(100), allocated(1000); many > 15*few {
			t.Errorf("%s: 100 allocate %d bytes, and 1,000 allocate %d bytes", name, few, many)
		}
	}
}

// A large group defers assignments and timeouts, but only briefly.
func TestLargeGroupConverges(t *testing.T) {
	inBubble(t, func(b *bench) {
		const n = smallGroupMax + 8
		list := b.joinMany(n)
		even(t, 4*n+1, list...)
		list = append(list, b.joinGroup("", "late", "t"), b.joinGroup("", "later", "t"))
		rounds(t, 3, list...)
		even(t, 4*n+1, list...)
		list = append(list, b.joinGroup("", "assigned", "t"), b.joinGroup("", "deferred", "t"))
		b.open()
		rounds(t, 3, list...)
		even(t, 4*n+1, list...)
		pass(b.set.ConsumerSession - 2*time.Second)
		rounds(t, 1, list[1:]...)
		pass(time.Second + reviewInterval)
		if got := b.Stats().Members; got != len(list)-1 {
			t.Errorf("%d of %d members are left after one session has expired", got, len(list))
		}
	})
}

// mixedGroup returns a group whose members subscribe to random topics.
func mixedGroup(draw *rand.Rand, members, topics, partitionsMax int) *group {
	g := new(group)
	for i := range members {
		m := &consumer{id: fmt.Sprint(i)}
		for range 1 + draw.IntN(3) {
			n := draw.IntN(topics)
			m.names = append(m.names, fmt.Sprint(n))
			put(&g.topics, fmt.Sprint(n), TopicInfo{ids.TopicID{byte(n), byte(n >> 8)}, partitionsMax / (1 + n%5)})
		}
		m.names = slices.Compact(slices.Sorted(slices.Values(m.names)))
		put(&g.consumers, m.id, m)
	}
	return g
}

// Each partition goes to one subscriber, no move would improve the balance, and a balanced assignment is kept.
func TestUniformAssignorWithMixedSubscriptions(t *testing.T) {
	for seed := range uint64(200) {
		draw := rand.New(rand.NewPCG(seed, 0))
		g := mixedGroup(draw, 1+draw.IntN(12), 1+draw.IntN(8), 5+draw.IntN(30))
		assignUniform(g)
		g.consumers["new"] = &consumer{id: "new", names: g.consumers["0"].names}
		assignUniform(g)
		given := partitionSet{}
		for _, m := range g.consumers {
			for p := range m.target {
				name, _ := g.topicName(p.topic)
				better := func(o *consumer) bool { return o.subscribes(name) && len(o.target)+1 < len(m.target) }
				if given[p] || !m.subscribes(name) || slices.ContainsFunc(g.sorted(), better) {
					t.Fatalf("seed %d: member %s must not have %v", seed, m.id, p)
				}
				given[p] = true
			}
			m.held = m.target
		}
		assignUniform(g)
		if !g.holdsAll(g.topics) || g.consumerState() != "Stable" {
			t.Fatalf("seed %d: the assignment is incomplete, or has changed without a reason", seed)
		}
	}
}

// BenchmarkAssign computes the first assignment of a group with many different subscriptions.
func BenchmarkAssign(b *testing.B) {
	for _, name := range []string{"uniform", "range"} {
		for _, n := range []int{500, 5000} {
			b.Run(fmt.Sprint(name, "/", n), func(b *testing.B) {
				g := mixedGroup(rand.New(rand.NewPCG(1, 0)), n, n/10, 100)
				b.ReportAllocs()
				for b.Loop() {
					for _, m := range g.consumers {
						m.target = nil
					}
					assignors[name](g)
				}
			})
		}
	}
}
