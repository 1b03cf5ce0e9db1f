package shape

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"
)

// Sizes is a distribution of sizes. Its ranges are in ascending order, and their shares add up to 1.
type Sizes struct {
	Ranges []SizeRange `json:"ranges"`
}

// SizeRange is a range of sizes in bytes, with both ends included. All of its sizes are equally likely.
type SizeRange struct {
	From  int     `json:"from"`
	To    int     `json:"to"`
	Share float64 `json:"share"`
}

// ParseBytes parses a size with an optional unit, such as 100, 1KB or 1.5MiB.
func ParseBytes(text string) (int, error) {
	n, err := humanize.ParseBytes(strings.ReplaceAll(strings.TrimSpace(text), "_", ""))
	fractionOfByte := strings.Contains(text, ".") && !strings.ContainsAny(strings.ToLower(text), "kmg")
	ambiguous := strings.Contains(text, ",") || fractionOfByte
	if err != nil || n > math.MaxInt32 || ambiguous {
		return 0, fmt.Errorf("%q: want bytes with an optional unit, such as 100, 1KB or 16KiB", text)
	}
	return int(n), nil
}

// ParseSizes parses sizes or ranges with their weights, such as 100=9,1KB-64KB=1. A single range needs no weight.
func ParseSizes(text string) (*Sizes, error) {
	list, err := items(text)
	if err != nil {
		return nil, err
	}
	s, total := &Sizes{}, 0.0
	for _, item := range list {
		sizes, share, weighted := strings.Cut(item, "=")
		if !weighted && len(list) > 1 {
			return nil, fmt.Errorf("%q has no weight: want SIZE=WEIGHT or FROM-TO=WEIGHT", item)
		} else if !weighted {
			share = "1"
		}
		from, to, ranged := strings.Cut(sizes, "-")
		if !ranged {
			to = from
		}
		var r SizeRange
		var errs [3]error
		r.From, errs[0] = ParseBytes(from)
		r.To, errs[1] = ParseBytes(to)
		r.Share, errs[2] = weight(share)
		if err := cmp.Or(errs[:]...); err != nil {
			return nil, err
		} else if r.From > r.To {
			return nil, fmt.Errorf("the range %q ends before it begins", sizes)
		}
		total += r.Share
		if r.Share > 0 {
			s.Ranges = append(s.Ranges, r)
		}
	}
	if total == 0 {
		return nil, errors.New("all weights are 0")
	}
	for i := range s.Ranges {
		s.Ranges[i].Share /= total
	}
	slices.SortStableFunc(s.Ranges, func(a, b SizeRange) int { return cmp.Or(a.From-b.From, a.To-b.To) })
	return s, nil
}

// Bounds returns the smallest and the largest size.
func (s *Sizes) Bounds() (least, most int) {
	for _, r := range s.Ranges {
		most = max(most, r.To)
	}
	return s.Ranges[0].From, most
}

// Mean returns the mean size.
func (s *Sizes) Mean() (mean float64) {
	for _, r := range s.Ranges {
		mean += r.Share * float64(r.From+r.To) / 2
	}
	return mean
}

// At maps a number in [0, 1) to a size. Uniform numbers give the distribution.
func (s *Sizes) At(u float64) int {
	for _, r := range s.Ranges {
		if u < r.Share {
			return r.From + int(u/r.Share*float64(r.To-r.From+1))
		}
		u -= r.Share
	}
	return s.Ranges[len(s.Ranges)-1].To
}

// String returns the text form.
func (s *Sizes) String() string {
	var list []string
	for _, r := range s.Ranges {
		if r.From == r.To {
			list = append(list, fmt.Sprintf("%d=%.4g", r.From, r.Share))
		} else {
			list = append(list, fmt.Sprintf("%d-%d=%.4g", r.From, r.To, r.Share))
		}
	}
	return strings.Join(list, ", ")
}

// Split separates the ranges with less than the given share. It returns both parts as distributions, and the share of
// the second part. That part is nil if it is empty. The most frequent range is never rare.
func (s *Sizes) Split(least float64) (common, rare *Sizes, rareShare float64) {
	byShare := func(a, b SizeRange) int { return cmp.Compare(a.Share, b.Share) }
	least = min(least, slices.MaxFunc(s.Ranges, byShare).Share)
	for _, r := range s.Ranges {
		if r.Share < least {
			rareShare += r.Share
		}
	}
	if rareShare == 0 {
		return s, nil, 0
	}
	common, rare = &Sizes{}, &Sizes{}
	for _, r := range s.Ranges {
		if r.Share < least {
			rare.Ranges = append(rare.Ranges, SizeRange{r.From, r.To, r.Share / rareShare})
		} else {
			common.Ranges = append(common.Ranges, SizeRange{r.From, r.To, r.Share / (1 - rareShare)})
		}
	}
	return common, rare, rareShare
}
