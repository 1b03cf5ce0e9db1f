package learn

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A group reads a topic actively if it has committed an offset after the start of the period, or if the topic is
// assigned to one of its members. If the assignments are unknown, any commit of a group that has members counts.

const groupsPerRequest = 100

// readers describes the consumer groups of the topics.
type readers struct {
	sizes   []int // the numbers of members of the active groups that have members
	dormant int   // the groups that have commits for the topics, but read none of them actively
	unknown error // why groups may be missing
}

// findReaders counts the groups that read each topic actively.
func (s *source) findReaders(ctx context.Context) *readers {
	defer s.meter.restrict(s.meter.left() / 8)()
	adm, found := kadm.NewClient(s.cl), &readers{}
	var listed kadm.ListedGroups
	found.unknown = s.retry(ctx, func(ctx context.Context) (err error) {
		listed, err = adm.ListGroups(ctx)
		return err
	})
	for page := range slices.Chunk(listed.Groups(), groupsPerRequest) {
		if stop := s.meter.pace(ctx); stop != nil || s.meter.left() <= 0 {
			found.unknown = cmp.Or(stop, errBudget)
			break
		}
		err := s.countPage(ctx, adm, listed, page, found)
		found.unknown = cmp.Or(found.unknown, err)
		if errors.Is(err, context.DeadlineExceeded) {
			break
		}
	}
	if errors.Is(found.unknown, kerr.GroupAuthorizationFailed) {
		found.unknown = errors.New("this user lacks the right Describe on some groups")
	} else if found.unknown == nil && s.hidesGroups(ctx) {
		found.unknown = errors.New("this user lacks the right Describe on the cluster, so the brokers list only the " +
			"groups that the user may describe")
	}
	return found
}

// hidesGroups reports whether the brokers are known to omit groups from their lists, which they do without an error.
func (s *source) hidesGroups(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	req := kmsg.NewPtrDescribeClusterRequest()
	req.IncludeClusterAuthorizedOperations = true
	resp, err := req.RequestWith(ctx, s.cl)
	if err != nil || resp.ErrorCode != 0 || resp.ClusterAuthorizedOperations == math.MinInt32 {
		return false
	}
	return resp.ClusterAuthorizedOperations&(1<<kmsg.ACLOperationDescribe) == 0
}

// countPage counts some groups.
func (s *source) countPage(ctx context.Context, adm *kadm.Client, listed kadm.ListedGroups, page []string,
	found *readers) error {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	commits := adm.FetchManyOffsets(ctx, page...)
	live := slices.DeleteFunc(slices.Clone(page), func(name string) bool { return listed[name].State == "Empty" })
	var described kadm.DescribedGroups
	var err error
	if len(live) > 0 {
		described, err = adm.DescribeGroups(ctx, live...)
	}
	for _, name := range page {
		err = cmp.Or(err, commits[name].Err)
		state := listed[name].State
		s.countGroup(commits[name].Fetched, described[name], state != "" && state != "Empty" && state != "Dead", found)
	}
	return cmp.Or(ctx.Err(), err)
}

// countGroup counts a group for each topic that it reads actively. The argument named joined is true if the list of
// groups says that the group has members. DescribeGroups does not show the members of a KIP-848 group.
func (s *source) countGroup(commits kadm.OffsetResponses, group kadm.DescribedGroup, joined bool, found *readers) {
	assigned := group.AssignedPartitions()
	joined = joined || len(group.Members) > 0
	assignmentUnknown := joined && len(assigned) == 0
	var active, committed bool
	for _, t := range s.topics {
		has, recent := t.findCommits(commits[t.wireName])
		committed = committed || has
		reading := len(assigned[t.wireName]) > 0 || has && assignmentUnknown
		if recent || reading {
			active = true
			t.groups++
		}
	}
	if active && len(group.Members) > 0 {
		found.sizes = append(found.sizes, len(group.Members))
	} else if !active && committed {
		found.dormant++
	}
}

// findCommits reports whether a group has a commit for the topic, and whether it has read a record of the period.
func (t *topic) findCommits(commits map[int32]kadm.OffsetResponse) (has, recent bool) {
	for number, commit := range commits {
		exists := number >= 0 && int(number) < len(t.partitions)
		if commit.Err != nil || commit.At < 0 || !exists {
			continue
		}
		p := t.partitions[number]
		has = true
		recent = recent || p.offsets() > 0 && commit.At > p.bounds[0]
	}
	return has, recent
}

// readsPerByte returns how often the source's groups read a stored byte on average.
func (w *workload) readsPerByte() float64 {
	var stored, read float64
	for i, t := range w.topics {
		sample := w.tally.ofTopic(t)
		recordBytes := cmp.Or(ratio(sample.wire, sample.records), ratio(w.tally.wire, w.tally.records), 1)
		stored += w.topicShare(i) * recordBytes
		read += w.topicShare(i) * recordBytes * float64(t.groups)
	}
	return read / stored
}

// fitGroups chooses the number of groups that reads as many bytes as the source's groups do.
func (w *workload) fitGroups(found *readers, r *report) {
	reads := w.readsPerByte()
	w.groups = int(math.Round(reads))
	if reads > 0.1 {
		w.groups = max(w.groups, 1)
	}
	if w.groupsUnknown = found.unknown != nil; w.groupsUnknown {
		r.notef("not measured: some consumer groups may be missing from the count: %v", found.unknown)
	}
	if found.dormant > 0 {
		r.notef("groups that have no members on the topics and have read no record of the period are left out: %d",
			found.dormant)
	}
	if slices.ContainsFunc(w.topics, func(t *topic) bool { return t.groups != w.groups }) {
		r.differf("the topics have different numbers of groups, which read each byte %.1f times on average, but "+
			"every topic of the workload has %d", reads, w.groups)
	}
	if w.groups == 0 {
		return
	}
	if len(w.topics) > 1 {
		r.differf("each group of the workload reads only one topic")
	}
	if len(found.sizes) == 0 {
		w.consumers = 1
		r.notef("not measured: the members of the groups, because the brokers show none; each group gets one member")
		return
	}
	slices.Sort(found.sizes)
	w.consumers = min(found.sizes[len(found.sizes)/2], w.Partitions, max(membersMax/(w.groups*len(w.topics)), 1))
	least, most := found.sizes[0], slices.Max(found.sizes)
	if least != w.consumers || most != w.consumers {
		r.differf("the groups have %d to %d members, but each group of the workload has %d", least, most, w.consumers)
	}
}
