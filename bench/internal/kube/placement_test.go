package kube

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// fakeScheduler gives each pod the first machine that has room and meets the pod's rules. The machines are named m0,
// m1 and so on, and each machine has its name as the label "name".
type fakeScheduler struct {
	room  func() []int      // for how many pods, by machine
	bound map[string]string // the machine by the name of a pod
}

func (s *fakeScheduler) schedule(p manifest, all []manifest) (machine, status string) {
	name := p.Metadata.Name
	for i, room := range s.room() {
		if candidate := fmt.Sprint("m", i); s.bound[name] == "" && s.fits(p, all, candidate, room) {
			s.bound[name] = candidate
		}
	}
	if s.bound[name] == "" {
		return "", `{"conditions": [{"type": "PodScheduled", "status": "False", "reason": "Unschedulable"}]}`
	}
	return s.bound[name], runningStatus
}

func (s *fakeScheduler) fits(p manifest, all []manifest, machine string, room int) bool {
	rules := p.Spec.Affinity
	for _, other := range all {
		at, labels := s.bound[other.Metadata.Name], other.Metadata.Labels
		switch {
		case at == machine && rules.PodAntiAffinity.selects(labels):
			return false
		case at == machine:
			room--
		case at != "" && rules.PodAffinity.selects(labels):
			return false
		}
	}
	terms := rules.NodeAffinity.Required.NodeSelectorTerms
	allowed := len(terms) == 0
	for _, term := range terms {
		allowed = allowed || term.MatchExpressions.match(map[string]string{"name": machine}) &&
			term.MatchFields.match(map[string]string{"metadata.name": machine})
	}
	return allowed && room > 0
}

func clusterWith(room func() []int) *fakeAPI {
	return &fakeAPI{scheduler: &fakeScheduler{room: room, bound: map[string]string{}}}
}

func TestPairsAvoidCrowdedMachines(t *testing.T) {
	pool := writeTemplate(t, `
kind: Pod
spec:
  containers: [{name: broker}]
  affinity:
    nodeAffinity:
      requiredDuringSchedulingIgnoredDuringExecution:
        nodeSelectorTerms:
          - matchExpressions: [{key: name, operator: In, values: [m0, m3]}]
          - matchFields: [{key: metadata.name, operator: In, values: [m1]}]
`)
	for _, c := range []struct {
		cfg  Config
		room []int
		want string
	}{
		{Config{}, []int{1, 2, 2, 2}, "m1 m2 m3"},
		{Config{}, []int{2, 1, 0, 1, 1, 1, 3, 1, 2}, "m0 m6 m8"},
		{Config{ShareMachines: true}, []int{3, 6}, "m1 m1 m1"},
		{Config{Nodes: 1, Template: pool}, []int{1, 1, 2, 2}, "m3"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := clusterWith(func() []int { return c.room })
			d := f.deployment(t, c.cfg)
			sides, err := d.Start(t.Context())
			var machines []string
			for _, b := range sides[1] {
				machines = append(machines, b.Machine)
			}
			if err != nil || strings.Join(machines, " ") != c.want || len(f.pods) != 2*len(machines) {
				t.Fatalf("room %v: %d pods on %v, want %s: %v", c.room, len(f.pods), machines, c.want, err)
			}
			if !strings.Contains(fmt.Sprint(f.said), "had room for only one pod of a pair (m") {
				t.Errorf("room %v: the warnings are %q", c.room, f.said)
			}
			began := time.Now()
			if _, err := d.Start(t.Context()); err != nil || time.Since(began) > 0 {
				t.Errorf("room %v: the next start took %v: %v", c.room, time.Since(began), err)
			}
		})
	}
}

func TestTheOnlyMachineIsCrowded(t *testing.T) {
	for _, c := range []struct {
		crowdedFor time.Duration
		want       string
	}{
		{partnerTimeout / 2, "a1-1.j-brokers"}, // the pods are kept
		{2 * partnerTimeout, "a1-3.j-brokers"},
		{time.Hour, "needs room for two brokers"},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			d := clusterWith(func() []int {
				if time.Since(began) < c.crowdedFor {
					return []int{1}
				}
				return []int{2}
			}).deployment(t, Config{Nodes: 1})
			sides, err := d.Start(t.Context())
			got := sides[0][0].Address
			if err != nil {
				got = err.Error()
			}
			if took := time.Since(began); !strings.Contains(got, c.want) || took > d.cfg.Timeout+time.Second {
				t.Errorf("crowded for %v: got %q after %v, want %q", c.crowdedFor, got, took, c.want)
			}
		})
	}
}
