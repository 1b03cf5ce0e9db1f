package learn

import (
	"maps"
	"math"
	"slices"

	"dyno/loadgen/internal/shape"
)

const (
	valueBytesMax = 16 << 20 // the largest value that the generator sends
	// sizeError is the relative error in any quantile above which a range is split.
	sizeError = 0.03
	// sizeShareMin is the share of the records and of the bytes below which an error does not matter.
	sizeShareMin = 0.002
)

// sortedSizes returns the sizes in ascending order, with weights that add up to 1.
func sortedSizes(weights map[int32]float64) (list []weighted) {
	for _, size := range slices.Sorted(maps.Keys(weights)) {
		list = append(list, weighted{float64(size), weights[size]})
	}
	total := totalWeight(list)
	for i := range list {
		list[i].weight /= total
	}
	return list
}

func meanOf(list []weighted) (mean float64) {
	for _, item := range list {
		mean += item.value * item.weight
	}
	return mean
}

// fitSizes approximates a part of the sorted sizes by ranges of equally likely sizes. It splits the part at the size
// that one range would miss the most, so a gap between two modes ends up between two ranges. The last argument is the
// mean of all sizes.
func fitSizes(part []weighted, mean float64) []shape.SizeRange {
	from := part[0].value
	to := part[len(part)-1].value
	share := totalWeight(part)
	var worst, below float64
	split := 0
	for i := 1; i < len(part); i++ {
		below += part[i-1].weight
		even := from + below/share*(to+1-from) // the size that one range has at this quantile
		lower, upper := part[i-1].value+1, part[i].value
		if miss := max((even-lower)/lower, (upper-even)/upper); miss > worst {
			worst, split = miss, i
		}
	}
	bytesMiss := math.Abs(share*(from+to)/2 - meanOf(part))
	sizesFit := worst <= sizeError || share < sizeShareMin
	bytesFit := bytesMiss <= sizeShareMin*mean
	if split == 0 || sizesFit && bytesFit {
		return []shape.SizeRange{{From: int(from), To: int(to), Share: share}}
	}
	return append(fitSizes(part[:split], mean), fitSizes(part[split:], mean)...)
}
