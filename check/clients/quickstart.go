package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"strings"
)

// quickStart runs each client's producer and consumer as its documentation introduces them. A client gets only the
// address of one node, and a group id if it needs one. The three nodes have no settings either.
func quickStart(ctx context.Context, dyno, dir string) (result tally, err error) {
	const nodes = 3
	clients, err := knownClients(dir)
	port, portErr := freePort(nodes)
	if err := errors.Join(err, portErr); err != nil {
		return result, err
	}
	c, err := newClusterAt(ctx, dyno, dir+"/cluster", nodes, port, "{}\n")
	if err != nil {
		return result, err
	}
	c.brokers, _, _ = strings.Cut(c.brokers, ",")
	result.Subject = "all"
	for _, cl := range append(clients, goClient(dir, "sarama"), goClient(dir, "kafka-go")) {
		if err := cl.needs.install(ctx, dir); errors.Is(err, errNotInstalled) {
			log.Printf("left out: %s: %v", cl.name, err)
			result.skip(cl.name)
			continue
		} else if err != nil {
			result.failf("install %s: %v", cl.name, err)
			continue
		}
		s := newSession(ctx, cl, classic, c, nodes)
		s.take([]step{{"quick start", (*session).quickStart}})
		if s.failed {
			result.failf("%s: %v", cl.name, s.results[0])
		} else {
			result.Passed++
		}
	}
	return result, c.stop()
}

// quickStart produces until the consumer has read from every partition, because most consumers start at the end of the
// log. The consumer must then read all later records.
func (s *session) quickStart() error {
	if err := s.makeTopic(); err != nil {
		return err
	}
	reader, err := s.start("quick-consume", []string{s.name()}, s.read.by("the consumer"))
	if err != nil {
		return err
	}
	if s.producer, err = s.start("produce", []string{s.name(), defaults}, func(string) {}); err != nil {
		return err
	}
	go s.send()
	if err := s.shared("the consumer"); err != nil {
		return err
	}
	from := int(s.sent.Load())
	if err := s.shared("the consumer"); err != nil {
		return err
	}
	close(s.stop)
	<-s.stopped
	if err := s.producer.end(); err != nil {
		return err
	}
	sent := int(s.sent.Load())
	err = s.await(s.read, fmt.Sprintf("the records %d to %d", from, sent-1), func() bool {
		later := map[int]bool{}
		for _, key := range s.read.keys {
			if key >= from {
				later[key] = true
			}
		}
		return len(later) == sent-from
	})
	return errors.Join(err, reader.end())
}
