package client

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// AnyBroker is the value of View.Broker if the client has chosen the broker.
const AnyBroker = -1

// pollTimeoutMin is how long a broker may take to answer a poll, unless the polls are further apart.
const pollTimeoutMin = 2 * time.Second

// View is the answer of one broker to a request for the topics' metadata.
type View struct {
	Broker  int32
	Asked   time.Time
	Err     error // if it is set, the fields below are not
	Brokers map[int32]string
	States  []State
}

// Poll asks the brokers that have replicas in turn, one in each interval, until ctx ends. It does not wait for an
// answer, so a silent broker delays no other request. Finally it asks any broker once more. The calls of the callback
// do not overlap.
func (t *Topics) Poll(ctx context.Context, interval time.Duration, seen func(View)) {
	timeout := max(pollTimeoutMin, 2*interval)
	r := rotation{waiting: map[int32]bool{}, patience: timeout, answered: time.Now()}
	r.brokers = liveHolders(t.Brokers, t.States())
	views, tick := make(chan View), time.NewTicker(interval)
	defer tick.Stop()
	var requests sync.WaitGroup
	defer requests.Wait()
	for ctx.Err() == nil {
		select {
		case <-ctx.Done():
		case v := <-views:
			if ctx.Err() == nil {
				r.note(v)
				seen(v)
			}
		case <-tick.C:
			if broker, ok := r.next(); ok {
				requests.Go(func() {
					select {
					case views <- t.view(ctx, broker, timeout):
					case <-ctx.Done():
					}
				})
			}
		}
	}
	seen(t.view(context.WithoutCancel(ctx), AnyBroker, timeout))
}

func (t *Topics) view(ctx context.Context, broker int32, timeout time.Duration) View {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	v := View{Broker: broker, Asked: time.Now()}
	var to kmsg.Requestor = t.cl
	if broker != AnyBroker {
		to = t.cl.Broker(int(broker))
	}
	v.Brokers, v.States, v.Err = t.describe(ctx, to, nil)
	return v
}

// rotation chooses the broker for each poll.
type rotation struct {
	brokers  []int32 // see liveHolders
	last     int32
	waiting  map[int32]bool // the brokers that have not answered yet
	answered time.Time
	// If no broker answers for this long, they may all have new addresses, which only the client's seeds can tell.
	patience time.Duration
}

// liveHolders returns the live brokers that have replicas, in ascending order.
func liveHolders(live map[int32]string, states []State) []int32 {
	holders := map[int32]bool{}
	for _, s := range states {
		for _, broker := range s.Holders {
			if _, isLive := live[broker]; isLive {
				holders[broker] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(holders))
}

func (r *rotation) note(v View) {
	delete(r.waiting, v.Broker)
	if v.Err == nil {
		r.answered = time.Now()
		r.brokers = liveHolders(v.Brokers, v.States)
	}
}

// next returns false if every broker still owes an answer.
func (r *rotation) next() (int32, bool) {
	candidates := r.brokers
	if len(candidates) == 0 || time.Since(r.answered) > r.patience {
		candidates = append([]int32{AnyBroker}, candidates...)
	}
	after, _ := slices.BinarySearch(candidates, r.last+1)
	for _, broker := range slices.Concat(candidates[after:], candidates[:after]) {
		if !r.waiting[broker] {
			r.last, r.waiting[broker] = broker, true
			return broker, true
		}
	}
	return 0, false
}
