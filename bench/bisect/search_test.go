package bisect

import (
	"errors"
	"math/bits"
	"slices"
	"testing"
)

// line returns a judge that finds all commits from first on bad. It cannot judge the commits in odd.
func line(first int, odd ...int) func(int) (Answer, error) {
	return func(n int) (Answer, error) {
		switch {
		case slices.Contains(odd, n):
			return Answer(int(Unclear) + n%2), nil // or Skip
		case n >= first:
			return Bad, nil
		}
		return Good, nil
	}
}

func TestFindsTheFirstBad(t *testing.T) {
	for n := 1; n <= 40; n++ {
		for first := range n {
			var asked []int
			found, err := Search(n, func(i int) (Answer, error) {
				asked = append(asked, i)
				return line(first)(i)
			})
			if err != nil || !slices.Equal(found, []int{first}) {
				t.Fatalf("%d commits, %d is the first bad: %v, %v", n, first, found, err)
			}
			if most := bits.Len(uint(n)); len(asked) > most || slices.Contains(asked, n-1) {
				t.Errorf("%d commits: asked about %v, want at most %d, and not the last, which is known to be bad", n,
					asked, most)
			}
		}
	}
}

// Commits that cannot be judged add candidates only if they are adjacent to the first bad commit.
func TestSkips(t *testing.T) {
	for _, c := range []struct {
		first     int
		odd, want []int
	}{
		{7, []int{4, 5}, []int{7}},
		{7, []int{6}, []int{6, 7}},
		{7, []int{5, 6, 8}, []int{5, 6, 7}},
		{7, []int{7, 6}, []int{6, 7, 8}},
		{0, []int{0}, []int{0, 1}},
		{9, []int{0, 1, 2, 3, 4, 5, 6, 7, 8}, []int{0, 1, 2, 3, 4, 5, 6, 7, 8, 9}},
	} {
		if found, err := Search(10, line(c.first, c.odd...)); err != nil || !slices.Equal(found, c.want) {
			t.Errorf("first bad %d, %v cannot be judged: candidates %v, %v, want %v", c.first, c.odd, found, err,
				c.want)
		}
	}
	broken := errors.New("no disk")
	if _, err := Search(9, func(int) (Answer, error) { return Good, broken }); !errors.Is(err, broken) {
		t.Errorf("%v", err)
	}
}
