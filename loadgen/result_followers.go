package loadgen

import (
	"fmt"
	"slices"

	"dyno/internal/timeseries"
)

// With acks=all, a slow follower delays the partitions that other brokers lead. The table of the brokers alone would
// blame those leaders.

// replicaSet is a partition with its replicas and its mean service time in ns.
type replicaSet struct {
	leader   int32
	replicas []int32
	mean     float64
}

// replicaSets returns the partitions that got records.
func (s *session) replicaSets() (list []replicaSet) {
	for index, p := range s.outcome.Partitions {
		_, partition := s.layout.Locate(int32(index))
		if p.Records > 0 {
			copies := s.topics.List[s.layout.TopicOf(int32(index))].Copies
			list = append(list, replicaSet{s.lead[index], copies[partition], p.Sum / float64(p.Records)})
		}
	}
	return list
}

// suspect is a broker that follows only slow partitions.
type suspect struct {
	broker      int32
	leaders     []int32 // of the slow partitions
	slow, usual float64 // the medians of the slow partitions and of the other partitions, in ns
}

// suspectOf returns nil unless every partition that a broker follows is much slower than the partitions that it does
// not hold. If the broker holds all partitions, the partitions that it leads serve as the comparison.
func suspectOf(broker int32, partitions []replicaSet) *suspect {
	var followed, led, unrelated []float64
	s := &suspect{broker: broker}
	for _, p := range partitions {
		switch {
		case p.leader == broker:
			led = append(led, p.mean)
		case slices.Contains(p.replicas, broker):
			followed, s.leaders = append(followed, p.mean), append(s.leaders, p.leader)
		default:
			unrelated = append(unrelated, p.mean)
		}
	}
	if len(unrelated) == 0 {
		unrelated = led
	}
	if len(followed) == 0 || len(unrelated) == 0 {
		return nil
	}
	rule, least := outlierRules[0], slices.Min(followed)
	s.leaders = distinct(s.leaders)
	s.slow = timeseries.Median(followed)
	s.usual = timeseries.Median(unrelated)
	if least < float64(rule.factor)*s.usual || least-s.usual < float64(rule.margin) || least <= slices.Max(unrelated) {
		return nil
	}
	return s
}

// blameFollowers corrects the outliers. It names a follower if that broker alone explains the slow partitions of
// several leaders. It names no broker if a follower explains them as well as their leader does.
func (b *Breakdown) blameFollowers(partitions []replicaSet) {
	var suspects []*suspect
	for _, one := range b.Brokers {
		if s := suspectOf(one.ID, partitions); s != nil {
			suspects = append(suspects, s)
		}
	}
	certain := len(suspects) == 1 && len(suspects[0].leaders) > 1
	for _, s := range suspects {
		for i := range b.Brokers {
			switch one := &b.Brokers[i]; {
			case one.ID == s.broker && certain:
				one.Outlier = fmt.Sprintf("it follows in every slow partition of the brokers %v; these partitions "+
					"take %s, against %s for the other partitions", s.leaders, ms(int64(s.slow)), ms(int64(s.usual)))
			case one.Outlier != "" && slices.Contains(s.leaders, one.ID):
				one.Outlier = ""
				if !certain {
					b.Unclear = fmt.Sprintf("the partitions that broker %d leads are slow, but their follower, "+
						"broker %d, may be the cause", one.ID, s.broker)
				}
			}
		}
	}
}
