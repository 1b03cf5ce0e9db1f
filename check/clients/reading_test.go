package main

import (
	"fmt"
	"strings"
	"testing"
)

// read returns a reading of records with these keys, starting at offset 0 in each partition.
func read(r *reading, member string, partition int, keys ...int) {
	for offset, key := range keys {
		r.by(member)(fmt.Sprintln("t", partition, offset, key, value(key)))
	}
}

func TestOnce(t *testing.T) {
	for what, c := range map[string]struct {
		keys []int // keys of one partition; a second partition has 0, 2 and 4
		want string
	}{
		"once and in order":  {[]int{1, 3, 5}, ""},
		"one is lost":        {[]int{1, 5}, "5 records are stored, but 6 were sent"},
		"one is there twice": {[]int{1, 1, 3, 5}, "out of order: key 1 at"},
		"out of order":       {[]int{1, 5, 3}, "out of order: key 3 at"},
	} {
		r := newReading()
		read(r, "a", 0, 0, 2, 4)
		read(r, "a", 1, c.keys...)
		err := r.once(6)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", what, err)
		}
		if err := r.lost(6); (err != nil) != (what == "one is lost") {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func TestSharedBy(t *testing.T) {
	r := newReading()
	for p := range partitions {
		read(r, []string{"a", "b"}[p%2], p, 10+p)
	}
	if !r.sharedBy(10, "a", "b") {
		t.Errorf("sharedBy is false although every member has read a partition: %v", r)
	}
	if r.sharedBy(11, "a", "b") || r.sharedBy(10, "a") || r.sharedBy(10, "a", "b", "c") {
		t.Error("sharedBy is true despite a stalled partition, a missing member or an extra member")
	}
	if r.again != 0 || r.wrong != nil {
		t.Errorf("read again: %d, wrong: %v", r.again, r.wrong)
	}
	read(r, "b", 0, 10)
	r.by("b")("t 0 1 11 something else")
	if r.again != 1 || r.wrong == nil {
		t.Errorf("read again: %d, wrong: %v", r.again, r.wrong)
	}
}
