package loadgen

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"dyno/loadgen/internal/client"
)

const (
	// topicEach is the extra time that each topic gets for being created or described.
	topicEach = 50 * time.Millisecond
	// manyTopics is the number of topics from which creating and deleting them are reported as phases.
	manyTopics = 20
)

// cleanUp stops all clients, deletes the run's groups, and deletes the topics that the run created if the configuration
// asks for it. The arguments are the run's outcome, and the result is the run's new error.
func (s *session) cleanUp(ctx context.Context, r *Result, err error) error {
	verifies := s.cfg.Verify && s.crew.failure() == nil
	s.crew.close()
	if s.topics == nil {
		return err
	}
	if s.cfg.Groups > 0 && s.first != nil {
		ctx, cancel := context.WithTimeout(ctx, s.adminTimeout())
		defer cancel()
		s.topics.DeleteGroups(ctx, groupIDs(s.cfg, s.run))
	}
	switch made := s.topics.Made(); {
	case !s.cfg.Delete || len(made) == 0:
	case r != nil && r.hasFindings(verifies):
		r.Detail.Kept = true
	case r == nil && verifies && s.anyAcked(err):
		return fmt.Errorf("%w; topic %s is kept: its records were not verified", err,
			strings.Join(made[:min(len(made), 10)], ", "))
	default:
		if len(made) >= manyTopics {
			s.announce("delete")
		}
		return errors.Join(err, s.topics.Remove(ctx, s.cfg.ConnectTimeout))
	}
	return err
}

// hasFindings reports whether the result has a violation, or whether a run that verifies was not found clean.
func (r *Result) hasFindings(verifies bool) bool {
	return r.Violation() != "" || verifies && !r.Detail.Verification.clean()
}

// anyAcked reports whether any record was acknowledged in a run that ended with err.
func (s *session) anyAcked(err error) bool {
	return s.tally != nil && s.tally.sum.Acked > 0 && !errors.Is(err, ErrNothingAcked)
}

// adminTimeout limits an operation that concerns all topics.
func (s *session) adminTimeout() time.Duration {
	return s.cfg.ConnectTimeout + time.Duration(s.cfg.topicCount()-1)*topicEach
}

// open connects to the cluster and prepares the topics.
func (s *session) open(ctx context.Context) (err error) {
	cfg := s.cfg
	if err := cfg.validate(); err != nil {
		return err
	}
	if cfg.System != nil {
		s.loaded, s.lead = cfg.System, make([]int32, cfg.Partitions)
		s.layout = client.NewLayout([]string{cfg.Topic}, []int{cfg.Partitions})
		ctx, cancel := context.WithTimeout(ctx, cfg.ConnectTimeout)
		defer cancel()
		if err := cfg.System.Prepare(ctx, cfg.Partitions); err != nil {
			return fmt.Errorf("%w: %w", ErrUnreachable, err)
		}
		return nil
	}
	if err := s.prepareClients(ctx); err != nil {
		return err
	}
	if err := client.DialAny(ctx, cfg.Brokers, cfg.ConnectTimeout); err != nil {
		return err
	}
	if s.topics, err = client.NewTopics(cfg.TopicNames(), s.shared, s.witness); err != nil {
		return usage("%w", err)
	}
	s.loaded = s.topics
	ctx, cancel := context.WithTimeout(ctx, s.adminTimeout())
	defer cancel()
	if cfg.Create {
		if cfg.topicCount() >= manyTopics {
			s.announce("create")
		}
		if err := s.topics.Create(ctx, cfg.RF, cfg.newTopic); err != nil {
			return cfg.advise(err)
		}
	}
	if err := s.topics.Await(ctx, cfg.Create); err != nil {
		return cfg.advise(err)
	}
	s.layout, s.lead = s.topics.Layout, s.topics.Leaders
	s.addSeeds(s.topics.HolderAddresses())
	return nil
}
