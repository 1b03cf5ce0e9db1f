package learn

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
)

const groupsPerRequest = 100

// countGroups counts the groups that have committed an offset for each topic. It returns the median number of members
// of the active groups among them, or 0.
func (s *source) countGroups(ctx context.Context) (members int) {
	defer s.meter.restrict(s.meter.left() / 8)()
	adm := kadm.NewClient(s.cl)
	var listed kadm.ListedGroups
	err := s.retry(ctx, func(ctx context.Context) (err error) {
		listed, err = adm.ListGroups(ctx)
		return err
	})
	var sizes []int
	for page := range slices.Chunk(listed.Groups(), groupsPerRequest) {
		if stop := s.meter.pace(ctx); stop != nil || s.meter.left() <= 0 {
			err = cmp.Or(stop, errBudget)
			break
		}
		some, failed := s.countPage(ctx, adm, page)
		if sizes, err = append(sizes, some...), cmp.Or(err, failed); errors.Is(failed, context.DeadlineExceeded) {
			break
		}
	}
	if err != nil && ctx.Err() == nil {
		s.report.notef("some consumer groups may be missing from the count: %v", err)
	}
	if slices.Sort(sizes); len(sizes) == 0 {
		return 0
	}
	return sizes[len(sizes)/2]
}

// countPage counts some groups. It returns the number of members of each active group that reads one of the topics.
func (s *source) countPage(ctx context.Context, adm *kadm.Client, groups []string) (sizes []int, err error) {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	var readers []string
	for name, group := range adm.FetchManyOffsets(ctx, groups...) {
		if err = cmp.Or(err, group.Err); s.countGroup(group.Fetched) {
			readers = append(readers, name)
		}
	}
	if len(readers) > 0 {
		described, _ := adm.DescribeGroups(ctx, readers...) // the number of members is optional
		for _, group := range described {
			if len(group.Members) > 0 {
				sizes = append(sizes, len(group.Members))
			}
		}
	}
	return sizes, cmp.Or(ctx.Err(), err)
}

// countGroup counts a group for each topic for which it has committed an offset, and reports whether there is one.
func (s *source) countGroup(offsets kadm.OffsetResponses) (reads bool) {
	for _, t := range s.topics {
		for _, committed := range offsets[t.wireName] {
			if committed.Err == nil && committed.At >= 0 {
				t.groups, reads = t.groups+1, true
				break
			}
		}
	}
	return reads
}
