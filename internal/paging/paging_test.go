package paging

import (
	"slices"
	"testing"
)

func TestSplit(t *testing.T) {
	for _, test := range []struct{ sizes, want []int }{
		{nil, nil},
		{make([]int, 2*itemsMax+1), []int{itemsMax, itemsMax, 1}},
		{[]int{bytesMax - 1, 1, 1, 2 * bytesMax, 1}, []int{2, 1, 1, 1}},
	} {
		var lengths, all []int
		for page := range Split(test.sizes, func(size int) int { return size }) {
			lengths, all = append(lengths, len(page)), append(all, page...)
		}
		if !slices.Equal(lengths, test.want) || !slices.Equal(all, test.sizes) {
			t.Errorf("the pages have %v items, want %v", lengths, test.want)
		}
	}
}
