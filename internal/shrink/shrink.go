// Package shrink frees the memory of maps and slices that have become smaller. A Go map keeps the memory for the most
// keys that it has ever had, so a map of a node's partitions would otherwise pay for the deleted partitions forever.
package shrink

import "maps"

// Peak is the largest size of one map since the map was allocated. The zero value suits a new map. A Peak needs the
// same lock as its map.
type Peak int

const (
	// A map is copied when it has one in sparseShare of its peak keys left, so the copies cost a constant time for each
	// deletion.
	sparseShare = 4
	// peakMin is the smallest peak for which a copy is worthwhile.
	peakMin = 16
)

// Delete deletes a key from *m, and may replace *m by a smaller copy.
func Delete[K comparable, V any](m *map[K]V, peak *Peak, key K) {
	*peak = max(*peak, Peak(len(*m)))
	delete(*m, key)
	if *peak >= peakMin && Peak(len(*m)) <= *peak/sparseShare {
		smaller := make(map[K]V, len(*m))
		maps.Copy(smaller, *m)
		*m, *peak = smaller, Peak(len(smaller))
	}
}
