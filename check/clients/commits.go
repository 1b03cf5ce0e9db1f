package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"path/filepath"
	"slices"
	"strings"

	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The checks in this file run consumer groups with two members. The members are strict: they exit with an error as soon
// as their library reports an error or a lost partition. See the job "strict-consume" of type client.

// strictClients are the clients whose test programs support the job "strict-consume".
var strictClients = []string{"java", "confluent-kafka"}

// rollingCommits restarts three nodes one after the other while consumer groups are reading. There is one group for
// each combination of client and group protocol. All members commit synchronously after each poll.
func rollingCommits(ctx context.Context, dyno, dir string) (tally, error) {
	protocols := []string{classic, consumer}
	return runGroups(ctx, dyno, dir, "rolling-commits", protocols, func(c *cluster, sessions []*session) error {
		together(sessions, []step{{"start", (*session).startGroup}, {"commit", (*session).startCommitLoop}})
		log.Printf("  restarting each node %d times while %d groups consume", rollRounds, len(sessions))
		waitCtx, cancel := context.WithTimeout(ctx, stepTimeout)
		defer cancel()
		if err := c.restartInTurn(ctx, waitCtx, dyno); err != nil {
			return err
		}
		together(sessions, []step{{"commit", (*session).stopCommitLoop}, {"stop", (*session).stopGroup}})
		return nil
	})
}

// migration runs one consumer group for each client. It redeploys each group one member at a time, from the classic
// protocol to the consumer protocol and back.
func migration(ctx context.Context, dyno, dir string) (tally, error) {
	return runGroups(ctx, dyno, dir, "migration", []string{classic}, func(_ *cluster, sessions []*session) error {
		for _, next := range migrationSteps {
			log.Print("  ", next.name)
			together(sessions, []step{next})
		}
		return nil
	})
}

// A group has the type "consumer" as long as one of its members uses the consumer protocol.
var migrationSteps = []step{
	{"start two members with the classic protocol", (*session).startGroup},
	redeploy("first", consumer, consumer),
	redeploy("second", consumer, consumer),
	redeploy("first", classic, consumer),
	redeploy("second", classic, classic),
	{"stop the members", (*session).stopGroup},
}

// runGroups runs a scenario on three nodes, with one session for each combination of a client in strictClients and a
// group protocol. It counts the sessions that passed and failed.
func runGroups(ctx context.Context, dyno, dir, name string, protocols []string,
	scenario func(*cluster, []*session) error) (result tally, err error) {
	clients, _, err := find(ctx, dir, strictClients)
	if err != nil {
		return result, fmt.Errorf("%w: %w", errLeftOut, err)
	}
	c, err := newCluster(ctx, dyno, filepath.Join(dir, name), 3)
	if err != nil {
		return result, err
	}
	if err := c.separate(ctx, dyno, nil); err != nil {
		return result, err
	}
	var sessions []*session
	var subjects []string
	for _, cl := range clients {
		subjects = append(subjects, cl.name)
		for _, protocol := range protocols {
			sessions = append(sessions, newSession(ctx, cl, protocol, c, len(c.nodes)))
		}
	}
	result.Subject = strings.Join(subjects, ", ")
	for range len(strictClients) - len(clients) {
		result.skip("client not installed")
	}
	err = scenario(c, sessions)
	for _, s := range sessions {
		if i := slices.IndexFunc(s.results, func(err error) bool { return err != nil }); i >= 0 {
			result.failf("group %s: %v", s.name(), s.results[i])
		} else if err == nil {
			result.Passed++
		}
		s.fail(nil) // kills the programs that still run
	}
	return result, errors.Join(err, c.stopNodes())
}

// startGroup starts a producer and two consumer group members, and waits until both members own partitions.
func (s *session) startGroup() (err error) {
	if err := s.makeTopic(); err != nil {
		return err
	}
	if s.producer, err = s.start("produce", []string{s.name(), "lz4"}, func(string) {}); err != nil {
		return err
	}
	go s.send()
	if err := errors.Join(s.joinStrictly("first", s.protocol), s.joinStrictly("second", s.protocol)); err != nil {
		return err
	}
	return s.shared("first", "second")
}

func (s *session) joinStrictly(member, protocol string) (err error) {
	s.members[member], err = s.start("strict-consume", []string{s.name(), protocol, s.name()}, s.read.by(member))
	return err
}

// startCommitLoop tells both group members to commit after each poll, and waits until they have committed. The members
// commit after each poll only while the membership is stable, because even Apache Kafka can reject a commit while a
// member joins or leaves.
func (s *session) startCommitLoop() error {
	return errors.Join(s.tellMembers("commit"), s.awaitCommitOfAllSent())
}

// stopCommitLoop checks that both group members still read and commit, and then pauses their commits.
func (s *session) stopCommitLoop() error {
	if err := s.shared("first", "second"); err != nil {
		return err
	}
	if err := s.awaitCommitOfAllSent(); err != nil {
		return err
	}
	if err := s.tellMembers("pause"); err != nil {
		return err
	}
	return s.shared("first", "second")
}

func (s *session) tellMembers(line string) (err error) {
	for _, member := range s.members {
		_, writeErr := fmt.Fprintln(member.in, line)
		err = errors.Join(err, writeErr)
	}
	return err
}

func (s *session) awaitCommitOfAllSent() error { return s.awaitCommit(s.sent.Load()) }

// redeploy returns a step that stops a group member and restarts it with a different group protocol. The other member
// stays in the group. Afterwards, the group must have the type groupType.
func redeploy(member, protocol, groupType string) step {
	name := fmt.Sprintf("redeploy the %s member with group.protocol=%s", member, protocol)
	return step{name, func(s *session) error {
		err := s.members[member].end()
		if err == nil {
			err = s.joinStrictly(member, protocol)
		}
		if err == nil {
			err = s.shared("first", "second")
		}
		if err == nil {
			err = s.awaitGroupType(groupType)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		return nil
	}}
}

// awaitGroupType waits until ListGroups reports the wanted type for the session's group.
func (s *session) awaitGroupType(want string) error {
	cl, err := kgo.NewClient(seeds(s.cluster.brokers))
	if err != nil {
		return err
	}
	defer cl.Close()
	for {
		response, err := kmsg.NewPtrListGroupsRequest().RequestWith(s.ctx, cl)
		if err == nil && slices.ContainsFunc(response.Groups, func(g kmsg.ListGroupsResponseGroup) bool {
			return g.Group == s.name() && strings.EqualFold(g.GroupType, want)
		}) {
			return nil
		}
		if proc.Sleep(s.ctx, askEvery) != nil {
			return fmt.Errorf("the group did not reach the type %s: %w", want, errors.Join(context.Cause(s.ctx), err))
		}
	}
}

// stopGroup stops the members and the producer. The group must have read each record exactly once and committed its
// offset.
func (s *session) stopGroup() error {
	if err := s.members["first"].end(); err != nil {
		return err
	}
	if err := s.shared("second"); err != nil {
		return err
	}
	if _, err := s.written(); err != nil {
		return err
	}
	sent := int(s.sent.Load())
	all := func() bool { return len(s.read.keys) >= sent }
	if err := s.await(s.read, fmt.Sprintf("all %d records", sent), all); err != nil {
		return err
	}
	if err := s.members["second"].end(); err != nil {
		return err
	}
	if s.read.again > 0 { // both members have ended, so no lock is needed
		return fmt.Errorf("%d of %d records were read twice", s.read.again, sent)
	}
	offsets, err := s.committed()
	if err == nil && sum(offsets) != int64(sent) {
		err = fmt.Errorf("the group has committed %d of %d records", sum(offsets), sent)
	}
	return errors.Join(err, s.read.once(sent))
}
