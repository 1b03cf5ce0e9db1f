package metadata

import (
	"errors"
	"testing"
)

// TestLevelNeverFalls checks that a late RaiseLevel from an older dyno does not lower the level.
func TestLevelNeverFalls(t *testing.T) {
	d := newDraft(&Image{Cluster: Cluster{Level: LevelNewest + 1}})
	if (&RaiseLevel{Level: LevelNewest}).apply(d, 0); d.Level() != LevelNewest+1 || len(d.changes) > 0 {
		t.Errorf("level %d, %d changes", d.Level(), len(d.changes))
	}
}

// TestSitesNeedLevel checks that no topic can set MinSitesKey before all nodes support it. An older leader would
// acknowledge a record before enough sites store it.
func TestSitesNeedLevel(t *testing.T) {
	sites := map[string]string{MinSitesKey: "2"}
	for _, r := range []Record{&CreateTopic{Configs: sites}, &SetTopicConfigs{Set: sites},
		&SetBrokerConfigs{Set: sites}} {
		for level, want := range map[int]error{LevelSites - 1: ErrLevel, LevelSites: nil} {
			if err := (&Image{Cluster: Cluster{Level: level}}).Allows(r); !errors.Is(err, want) {
				t.Errorf("%s at level %d: %v, want %v", r.kind(), level, err, want)
			}
		}
	}
	// An older node would serve the topic to clients.
	restore := &CreateTopic{Configs: map[string]string{RestoreKey: "x"}}
	if err := (&Image{Cluster: Cluster{Level: LevelSites - 1}}).Allows(restore); !errors.Is(err, ErrLevel) {
		t.Errorf("a topic to restore: %v", err)
	}
	if err := (&Image{}).Allows(&CreateTopic{Configs: map[string]string{MinInsyncKey: "2"}}); err != nil {
		t.Errorf("other configs: %v", err)
	}
}
