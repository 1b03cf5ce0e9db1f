package coordinator

import (
	"log/slog"
	"testing"
	"time"
	"unique"
)

// FuzzLoad loads arbitrary bytes as a batch and as a single record. Loading may fail but must not panic, and the loaded
// state must be usable.
func FuzzLoad(f *testing.F) {
	g := &group{name: "g", kind: kindConsumer, members: map[string]*member{"m": {id: "m", session: time.Second}},
		epoch: 3}
	m := &consumer{id: "m", names: []string{"t"}, held: partitionSet{partitionID{partition: 1}: true}}
	o := &offset{at: 7, offsetExtras: newExtras("m", 0), topic: unique.Make(namedTopic{})}
	w := newBatch(1)
	for _, r := range [][2][]byte{
		{groupKey("g"), g.record(1)}, {epochKey("g"), g.epochRecord()}, {consumerKey("g", "m"), m.record()},
		{offsetKey("g", topicPartition{"t", 1}), o.record()}, {offsetKey("g", topicPartition{"t", 1}), nil},
	} {
		w.add(r[0], r[1])
		f.Add([]byte{}, r[0], r[1])
	}
	f.Add(w.bytes(), []byte{0, 1}, []byte{})
	f.Fuzz(func(_ *testing.T, batch, key, value []byte) {
		s := &Shard{cfg: Config{Logger: slog.New(slog.DiscardHandler)}, groups: map[string]*group{},
			foreign: map[string][]byte{}}
		_ = eachRecord(batch, s.load)
		if len(key) >= 2 {
			_ = s.load(key, value)
		}
		for _, g := range s.groups {
			g.start(time.Now())
			g.nextDeadline(time.Second)
			assignUniform(g)
			g.consumerState()
		}
	})
}
