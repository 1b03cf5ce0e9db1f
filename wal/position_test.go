package wal

import "testing"

func TestLacked(t *testing.T) {
	l := &Log{endsAtOpen: []point{{4, 800}, {6, 160}}}
	for at, want := range map[point]bool{
		{}: false, {3, 9000}: false, {4, 800}: false, {4, 808}: true, {6, 160}: false, {6, 168}: true, {7, 80}: true,
	} {
		if got := l.Lacked(at.position()); got != want {
			t.Errorf("Lacked(%v) = %t", at.position(), got)
		}
	}
}
