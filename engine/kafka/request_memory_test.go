package kafka

import "testing"

func TestScaleBuffers(t *testing.T) {
	s, _, _ := start(t)
	s.ScaleBuffers(25)
	for _, b := range []*budget{&s.budget, &s.partial, &s.fetches} {
		if !b.try(1) || !b.try(b.max/2) || b.try(1) {
			t.Fatalf("%d of %d bytes are reserved; want one reservation to cross a quarter", b.used.Load(), b.max)
		}
		b.release(b.used.Load())
	}
	if frame := s.partial.max; !s.partial.try(frame) || !s.budget.try(frame) || !s.budget.try(1) {
		t.Error("an incomplete frame blocks other requests")
	}
	s.partial.release(s.partial.used.Load())
	if s.ScaleBuffers(100); !s.budget.try(1) {
		t.Error("the limit stays lowered")
	}
	s.budget.release(s.budget.used.Load())
}
