package shape

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"
)

// Weights divides the records of a load among its topics and partitions.
type Weights struct {
	// Topics holds one weight for each topic. If it is empty, the topics get equal shares.
	Topics []float64 `json:"topics,omitempty"`
	// Partitions holds one list for all topics, or one list for each topic. A list is stretched over the partitions
	// of its topic. If there is no list, the partitions get equal shares.
	Partitions [][]float64 `json:"partitions,omitempty"`
}

// ParseWeights parses a list such as 8,1,1.
func ParseWeights(text string) (weights []float64, _ error) {
	list, err := items(text)
	if err != nil {
		return nil, err
	}
	for _, item := range list {
		w, err := weight(item)
		if err != nil {
			return nil, err
		}
		weights = append(weights, w)
	}
	if slices.Max(weights) == 0 {
		return nil, errors.New("all weights are 0")
	}
	return weights, nil
}

// ParseLists parses lists of weights that are separated by semicolons.
func ParseLists(text string) (lists [][]float64, _ error) {
	for one := range strings.SplitSeq(text, ";") {
		weights, err := ParseWeights(one)
		if err != nil {
			return nil, err
		}
		lists = append(lists, weights)
	}
	return lists, nil
}

// Check returns an error unless the weights fit the number of topics. w may be nil.
func (w *Weights) Check(topics int) error {
	switch {
	case w == nil:
	case len(w.Topics) > 0 && len(w.Topics) != topics:
		return fmt.Errorf("topic-weights has %d weights, but the number of topics is %d", len(w.Topics), topics)
	case len(w.Partitions) > 1 && len(w.Partitions) != topics:
		return fmt.Errorf("partition-weights has %d lists, but the number of topics is %d: give one list for all "+
			"topics, or one for each topic", len(w.Partitions), topics)
	}
	return nil
}

// Of returns the weights of a topic's partitions, or nil if they are equal. w may be nil.
func (w *Weights) Of(topic int) []float64 {
	if w == nil || len(w.Partitions) == 0 {
		return nil
	}
	return w.Partitions[topic%len(w.Partitions)]
}

// stretch divides a total of 1 among n partitions, as the weights divide it among their own number.
func stretch(weights []float64, n int) []float64 {
	shares := make([]float64, n)
	m := len(weights)
	total := 0.0
	for _, w := range weights {
		total += w
	}
	for at := 0; at < n*m; { // a partition has m of these units, and a weight has n
		next := min((at/m+1)*m, (at/n+1)*n)
		shares[at/m] += weights[at/n] / total * float64(next-at) / float64(n)
		at = next
	}
	return shares
}

// cumulative holds running sums, beginning with 0.
type cumulative []float64

func accumulate(shares []float64) cumulative {
	sums := make(cumulative, len(shares)+1)
	for i, share := range shares {
		sums[i+1] = sums[i] + max(share, 0)
	}
	return sums
}

// pick maps a number in [0, 1) to the position of a share.
func (c cumulative) pick(u float64) int32 {
	at := c[0] + u*(c[len(c)-1]-c[0])
	return int32(sort.Search(len(c)-2, func(i int) bool { return c[i+1] > at }))
}

// Router chooses the partitions of a weighted load. The partitions of all topics are numbered consecutively.
type Router struct {
	all  cumulative
	keys []*keyPlaces // by topic; nil for a topic whose partitions have no weights
}

// keyPlaces holds the partitions of a topic's keys.
type keyPlaces struct {
	head []int32    // of the most frequent keys
	rest cumulative // the shares that the other keys must fill
}

// headKeys is the number of keys that are placed one by one.
const headKeys = 1024

// Router returns the router for topics with the given numbers of partitions. The last argument holds the shares of the
// most frequent keys in descending order, as one list for all topics or one list for each topic; see HeadKeys. Router
// returns nil if w is nil.
func (w *Weights) Router(partitions []int, keyShares ...[]float64) *Router {
	if w == nil {
		return nil
	}
	r := &Router{keys: make([]*keyPlaces, len(partitions))}
	sameForAllTopics := len(w.Partitions) == 1 && len(keyShares) == 1
	var all []float64
	for topic, n := range partitions {
		shares := stretch([]float64{1}, n)
		if weights := w.Of(topic); weights != nil {
			shares = stretch(weights, n)
			if sameForAllTopics && topic > 0 && n == partitions[topic-1] {
				r.keys[topic] = r.keys[topic-1]
			} else {
				r.keys[topic] = placeKeys(shares, keyShares[topic%len(keyShares)])
			}
		}
		for _, share := range shares {
			if len(w.Topics) > 0 {
				share *= w.Topics[topic]
			}
			all = append(all, share)
		}
	}
	r.all = accumulate(all)
	return r
}

// HeadKeys returns how many of the most frequent keys Router needs to know.
func HeadKeys(keys int) int { return min(keys, headKeys) }

// placeKeys gives each frequent key to the partition that lacks the most. Both the skew of the keys and the shares of
// the partitions are then kept, unless one key is more frequent than any partition may be.
func placeKeys(shares, keyShares []float64) *keyPlaces {
	p, lacks := &keyPlaces{}, slices.Clone(shares)
	for _, share := range keyShares {
		partition := slices.Index(lacks, slices.Max(lacks))
		p.head, lacks[partition] = append(p.head, int32(partition)), lacks[partition]-share
	}
	p.rest = accumulate(lacks)
	return p
}

// Pick maps a number in [0, 1) to one of the n partitions that begin with first. The result counts from first.
func (r *Router) Pick(u float64, first, n int32) int32 { return r.all[first : first+n+1].pick(u) }

// Unused reports whether a partition has the weight 0. r may be nil.
func (r *Router) Unused(index int) bool { return r != nil && r.all[index] == r.all[index+1] }

// OfKey returns the partition of a key within a topic. It returns false if r is nil or the topic's partitions have no
// weights. Keys are numbered from the most frequent to the rarest.
func (r *Router) OfKey(topic, key int) (int32, bool) {
	if r == nil || r.keys[topic] == nil {
		return 0, false
	}
	p := r.keys[topic]
	if key < len(p.head) {
		return p.head[key], true
	}
	return p.rest.pick(Spaced(uint64(key))), true
}
