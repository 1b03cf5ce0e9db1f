// Package bisect finds the first bad commit in a linear history. It is designed for tests that take minutes and may be
// inconclusive.
//
// Run builds commits and compares them with a good commit, using either the exact counters of a replay or the
// benchmark. Search is the underlying binary search, and is independent of git and of measurements. The package does
// not use git bisect, which modifies the checkout and cannot retry a commit with more benchmark runs.
//
// Invariants: the search uses only verdicts that the judge callback returned. A commit that could not be judged is
// never assumed to be good or bad, and is listed as a candidate if it could be the first bad commit.
package bisect

import "fmt"

// Answer says whether a commit is good, is bad or could not be judged.
type Answer int

const (
	Good Answer = iota
	Bad
	Unclear // the measurement was inconclusive
	Skip    // the commit cannot be judged, for example because it does not build
)

func (a Answer) String() string { return [...]string{"good", "bad", "unclear", "skipped"}[a] }

// Search finds the first bad commit among n ordered commits by binary search. The last commit is known to be bad, and
// the parent of the first commit is known to be good. If a commit cannot be judged, Search tries the nearest untried
// commit. The result lists, oldest first, the earliest commit found to be bad and any unjudged commits directly before
// it. Search fails only if the judge callback returns an error.
func Search(n int, judge func(n int) (Answer, error)) (candidates []int, err error) {
	good := -1
	bad := n - 1
	skipped := make([]bool, n)
	for next := nearest(good, bad, skipped); next >= 0; next = nearest(good, bad, skipped) {
		a, err := judge(next)
		if err != nil {
			return nil, fmt.Errorf("could not judge commit %d: %w", next+1, err)
		}
		switch a {
		case Good:
			good = next
		case Bad:
			bad = next
		default:
			skipped[next] = true
		}
	}
	for i := good + 1; i <= bad; i++ {
		candidates = append(candidates, i)
	}
	return candidates, nil
}

// nearest returns the index of the commit to try next. Among the unskipped commits strictly between the indexes good
// and bad, it picks the one closest to the midpoint. It returns -1 if no such commit is left.
func nearest(good, bad int, skipped []bool) int {
	distance := func(i int) int { return max(i-(good+bad)/2, (good+bad)/2-i) }
	best := -1
	for i := good + 1; i < bad; i++ {
		if !skipped[i] && (best < 0 || distance(i) < distance(best)) {
			best = i
		}
	}
	return best
}
