package stats

import (
	"math"
	"slices"

	"dyno/internal/timeseries"
)

// stakes are the shares of its wealth that a Bet risks on each score. A high stake proves a large shift after few
// values, and a low stake proves a small shift after many.
var stakes = [...]float64{0.15, 0.3, 0.5, 0.7, 0.9}

// Bet is a sequential test of the hypothesis that each score is as likely to be negative as positive, whatever its size
// and the earlier scores. It starts with a wealth of 1 and bets that the next score is positive. If the hypothesis
// holds, the wealth ever reaches 1/alpha with a probability of at most alpha. The caller may therefore look after every
// score, and stop for any reason. The zero value is ready for use.
//
// Source: Ramdas, Grünwald, Vovk and Shafer, Game-Theoretic Statistics and Safe Anytime-Valid Inference, 2023.
type Bet struct {
	logWealth [len(stakes)]float64
}

// Add bets on a score, which it limits to the range from -1 to 1.
func (b *Bet) Add(score float64) {
	for i, stake := range stakes {
		b.logWealth[i] += math.Log1p(stake * max(-1, min(1, score)))
	}
}

// P returns the p-value of the scores so far, which is the inverse of the wealth.
func (b *Bet) P() float64 {
	wealth := 0.0
	for _, w := range b.logWealth {
		wealth += math.Exp(w) / float64(len(stakes))
	}
	return min(1, 1/wealth)
}

// ShiftBet is a Bet on paired differences of any scale. It divides each difference by the median size of the
// differences so far, so an outlier counts no more than an ordinary difference.
type ShiftBet struct {
	bet   Bet
	sizes []float64 // ascending
}

// Add bets that the difference is positive.
func (s *ShiftBet) Add(difference float64) {
	if difference == 0 {
		return
	}
	at, _ := slices.BinarySearch(s.sizes, math.Abs(difference))
	s.sizes = slices.Insert(s.sizes, at, math.Abs(difference))
	s.bet.Add(difference / s.sizes[(len(s.sizes)-1)/2])
}

// P returns the p-value for a positive shift.
func (s *ShiftBet) P() float64 { return s.bet.P() }

// SequentialBound returns an upper confidence bound of the shift of y that holds wherever the caller has stopped. It is
// the lowest shift that a ShiftBet rules out at the significance level alpha, or +Inf if there are too few values.
func SequentialBound(y []float64, alpha float64) float64 {
	ruledOut := func(shift float64) bool {
		var below ShiftBet
		for _, v := range y {
			below.Add(shift - v)
		}
		return below.P() <= alpha
	}
	low, high := slices.Min(y), slices.Max(y)
	high += 10*(high-low) + 1e-9
	if !ruledOut(high) {
		return math.Inf(1)
	}
	for range 24 {
		if middle := (low + high) / 2; ruledOut(middle) {
			high = middle
		} else {
			low = middle
		}
	}
	return high
}

// TrimmedMean returns the mean of y without its lowest and its highest fifth. It is about as robust and as precise as
// HodgesLehmann, and cheap enough to be computed after each of hundreds of values.
func TrimmedMean(y []float64) float64 {
	kept := slices.Sorted(slices.Values(y))[len(y)/5 : len(y)-len(y)/5]
	return timeseries.Sum(kept) / float64(len(kept))
}
