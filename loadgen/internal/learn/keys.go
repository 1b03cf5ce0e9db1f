package learn

import (
	"fmt"
	"math"
	"slices"
	"sort"
)

const keyCountMax = 1 << 24 // the most keys that the generator draws from

// A sample shows only some of the rare keys. A distribution is therefore judged by how many distinct keys it would show
// in a sample of the same size and in ever smaller parts of it, and by the share of its most frequent key.

// keyClass is a number of keys that are equally frequent.
type keyClass struct{ keys, share float64 }

// keyFamily returns the distribution with a given number of keys, and its text form.
type keyFamily func(count int) ([]keyClass, string)

func uniformKeys(count int) ([]keyClass, string) {
	return []keyClass{{float64(count), 1 / float64(count)}}, fmt.Sprintf("uniform:%d", count)
}

func hotKeys(hot int, share float64) keyFamily {
	return func(count int) ([]keyClass, string) {
		count = max(count, hot+1)
		cold := float64(count - hot)
		return []keyClass{{float64(hot), share / float64(hot)}, {cold, (1 - share) / cold}},
			fmt.Sprintf("hot:%d:%d:%.3g", count, hot, share)
	}
}

func zipfKeys(skew float64) keyFamily {
	return func(count int) (classes []keyClass, _ string) {
		var total float64
		for rank := 1; rank <= count; {
			n := min(rank/4+1, count+1-rank)
			class := keyClass{float64(n), math.Pow(float64(rank)+float64(n-1)/2, -skew)}
			classes = append(classes, class)
			total += class.keys * class.share
			rank += n
		}
		for i := range classes {
			classes[i].share /= total
		}
		return classes, fmt.Sprintf("zipf:%d:%.3g", count, skew)
	}
}

// distinctKeys returns how many keys a sample of n records is expected to show.
func distinctKeys(classes []keyClass, n float64) (keys float64) {
	for _, c := range classes {
		keys -= c.keys * math.Expm1(-n*c.share)
	}
	return keys
}

// keySample summarizes the keys of a sample.
type keySample struct {
	records  float64
	distinct []float64 // in the whole sample, in a half of it, in a quarter and so on
	shares   []float64 // of the keys, in descending order
	countMax int       // the most keys that the topic can have
}

func summarizeKeys(counts map[uint64]keyCount) *keySample {
	s, keysBySeen := &keySample{countMax: keyCountMax}, map[int32]float64{}
	for _, c := range counts {
		s.records, s.shares = s.records+float64(c.seen), append(s.shares, float64(c.weight))
		keysBySeen[c.seen]++
	}
	slices.Sort(s.shares)
	slices.Reverse(s.shares)
	total := sum(s.shares)
	for i := range s.shares {
		s.shares[i] /= total
	}
	for part := 1.0; part == 1 || part*s.records >= 4; part /= 2 {
		var distinct float64
		for seen, keys := range keysBySeen {
			distinct += keys * (1 - math.Pow(1-part, float64(seen)))
		}
		s.distinct = append(s.distinct, distinct)
	}
	return s
}

// limitByCompaction limits the number of keys to the number at which compaction can remove the given share of the
// written records. The remaining records have different keys, so the sample alone would suggest endlessly many keys.
func (s *keySample) limitByCompaction(written, removed float64) {
	s.countMax = 1 + sort.Search(keyCountMax-1, func(i int) bool {
		classes, _ := uniformKeys(i + 1)
		return distinctKeys(classes, written) >= written*(1-removed)-0.5
	})
}

// fit returns the member of a family that shows as many keys as the sample, and how badly it fits otherwise.
func (s *keySample) fit(family keyFamily) (text string, miss float64) {
	low, high := len(s.shares), s.countMax
	for high-low > low/200 {
		middle := int(math.Sqrt(float64(low) * float64(high)))
		if classes, _ := family(middle); distinctKeys(classes, s.records) < s.distinct[0]-0.5 {
			low = middle + 1
		} else {
			high = middle
		}
	}
	classes, text := family(low)
	for i, seen := range s.distinct {
		miss += math.Pow(math.Log(distinctKeys(classes, s.records/math.Exp2(float64(i)))/seen), 2)
	}
	// The most frequent key matters if it can overload a partition.
	return text, miss + math.Pow((classes[0].share-s.shares[0])/max(s.shares[0], 0.05), 2)
}

// fitKeys returns the text form of the distribution that fits best. A distribution with more parameters must fit
// clearly better.
func (s *keySample) fitKeys() string {
	best, least := s.fit(uniformKeys)
	try := func(family keyFamily, handicap float64) {
		if text, miss := s.fit(family); miss+handicap < least {
			best, least = text, miss+handicap
		}
	}
	for hundredths := 101; hundredths <= 500; hundredths += 1 + (hundredths-100)/40 {
		try(zipfKeys(float64(hundredths)/100), 0.01)
	}
	for hot := 1; hot < len(s.shares); hot += 1 + hot/10 {
		try(hotKeys(hot, min(sum(s.shares[:hot]), 0.999)), 0.02)
	}
	return best
}
