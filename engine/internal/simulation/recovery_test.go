package simulation

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine"
	"dyno/engine/admin"
	"dyno/internal/sleep"
)

// TestLostSite permanently loses one of two sites. The nodes of the other site must recover, even if they are a
// minority and even if they restart first. Records with min.insync.sites=2 must survive, and a lost node must not be
// able to rejoin.
func TestLostSite(t *testing.T) {
	for _, left := range [][]int{{2, 4}, {1, 3, 5}} {
		for _, restarted := range []bool{false, true} {
			t.Run(fmt.Sprint("nodes ", left, " restarted ", restarted), func(t *testing.T) {
				inCluster(t, 5, func(t *testing.T, r *run, cl *kgo.Client) { loseSite(t, r, cl, left, restarted) })
			})
		}
	}
}

const lostParts = 4

func loseSite(t *testing.T, r *run, cl *kgo.Client, alive []int, restarted bool) {
	c := r.c
	adm := kadm.NewClient(cl)
	for topic, sites := range map[string]string{"one": "1", "both": "2"} {
		configs := map[string]*string{"min.insync.sites": &sites}
		if _, err := adm.CreateTopic(r.timeout(), lostParts, 3, configs, topic); err != nil {
			t.Fatal(err)
		}
		r.fill(t, cl, topic, "before")
	}
	sleep.For(r.timeout(), 2*time.Second) // let the leaders publish their state to the metadata
	var left []*node
	lost := ""
	for _, n := range c.founders {
		if slices.Contains(alive, n.id) {
			left = append(left, n)
		} else {
			lost += fmt.Sprint(n.id, ",")
		}
		if restarted || !slices.Contains(alive, n.id) {
			n.cutPower()
		}
	}
	for _, n := range left {
		n.start()
	}
	sleep.For(r.timeout(), 20*time.Second)

	loss := r.lose(t, alive[0], "dry=true&lost="+lost)
	if loss.Metadata != (len(alive) < 3) || loss.Whole == 0 || loss.Behind.Count+loss.Gone.Count == 0 {
		t.Errorf("unexpected dry run result: %+v", loss)
	}
	r.lose(t, alive[0], "lost="+lost)
	if err := c.serve(r.timeout(), left); err != nil {
		t.Fatal(err)
	}
	r.awaitInSync(t, adm, len(alive))
	if got := r.consumeAll(t, "both"); len(got) != lostParts {
		t.Errorf("records with min.insync.sites=2 were lost; remaining: %q", got)
	}
	one := "1"
	oneSite := []kadm.AlterConfig{{Name: "min.insync.sites", Value: &one}}
	if _, err := adm.AlterTopicConfigs(r.timeout(), oneSite, "both"); err != nil {
		t.Fatal(err)
	}
	for _, topic := range []string{"one", "both"} {
		r.fill(t, cl, topic, "after")
	}

	checkRejected(t, r, c.nodes[alive[0]%2]) // node 1 or 2
}

// checkRejected starts a lost node and checks that it fails with ErrStranger.
func checkRejected(t *testing.T, r *run, back *node) {
	t.Helper()
	back.start()
	err := eventually(r.timeout(), func() error {
		if err := back.checkReady(); !errors.Is(err, engine.ErrStranger) {
			return fmt.Errorf("restart the lost node: %w", errors.Join(errors.New("want ErrStranger"), err))
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// fill produces one record to each partition.
func (r *run) fill(t *testing.T, cl *kgo.Client, topic, value string) {
	t.Helper()
	for p := range lostParts {
		record := &kgo.Record{Topic: topic, Partition: int32(p), Value: []byte(value)}
		if err := cl.ProduceSync(r.timeout(), record).FirstErr(); err != nil {
			t.Fatalf("%s, %s-%d: %v", value, topic, p, err)
		}
	}
}

// lose sends a recovery request to a surviving node and returns the reported loss.
func (r *run) lose(t *testing.T, node int, query string) (loss admin.Loss) {
	t.Helper()
	ctx, cancel := context.WithTimeout(r.timeout(), time.Minute)
	defer cancel()
	page, err := r.request(ctx, http.MethodPost, node, "/cluster/recover?"+query)
	if err == nil {
		err = json.Unmarshal(page, &loss)
	}
	if err != nil {
		t.Fatalf("%s: %v", page, err)
	}
	return loss
}

// awaitInSync waits until each partition has the given number of replicas, all in sync.
func (r *run) awaitInSync(t *testing.T, adm *kadm.Client, replicas int) {
	t.Helper()
	err := eventually(r.timeout(), func() error {
		topics, err := adm.ListTopics(r.timeout(), "one", "both")
		if err != nil {
			return err
		}
		for _, topic := range topics {
			for _, p := range topic.Partitions {
				if len(p.Replicas) != replicas || len(p.ISR) != replicas {
					return fmt.Errorf("%s-%d has replicas %v, in sync %v", topic.Topic, p.Partition, p.Replicas, p.ISR)
				}
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}
