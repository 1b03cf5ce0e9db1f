package main

import (
	"context"
	"io/fs"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/engine/backup"
)

func init() { situations["backup"] = situation{play: (*mixedLoad).backUp} }

// bucket is a backup.Place. It takes no time.
type bucket map[string][]byte

func (b bucket) Put(_ context.Context, name string, data []byte) error {
	b[name] = append([]byte{}, data...)
	return nil
}

func (b bucket) Get(_ context.Context, name string, limit int64) ([]byte, error) {
	if data, ok := b[name]; ok {
		return append([]byte{}, data[:min(limit, int64(len(data)))]...), nil
	}
	return nil, fs.ErrNotExist
}

func (b bucket) List(_ context.Context, prefix string) (map[string]int64, error) {
	sizes := map[string]int64{}
	for name, data := range b {
		if strings.HasPrefix(name, prefix) {
			sizes[name] = int64(len(data))
		}
	}
	return sizes, nil
}

// backUp makes two backups, fills a new node from them, and restores the topic.
func (l *mixedLoad) backUp() {
	ctx := context.Background()
	place := bucket{}
	c := l.newCaller(l.topic)
	client := []kgo.Opt{kgo.SeedBrokers(address(2, 9092)),
		kgo.Dialer(l.dialer(l.newClientHost(), false))}
	c.commitOffset(mixedName).must()
	for _, name := range []string{"first-backup", "next-backup"} {
		l.fill(l.admin, pastWAL)
		l.stage(name, 2*time.Second, func() error {
			_, _, err := backup.Backup(ctx, place, backup.Source{Client: client, ObjectBytes: 64 << 10})
			return err
		})
	}
	records, err := backup.OpenRecords(ctx, place)
	must(err)
	l.setUp = func(n *node, _ int) { n.cfg.Backup = records }
	l.stage("add-node", 20*time.Second, func() error {
		must(l.addNode())
		return l.awaitReplicas(4)
	})
	c.deleteTopics(l.topic.name).must()
	time.Sleep(time.Second)
	l.stage("restore", 5*time.Second, func() error {
		return reply(backup.Restore(ctx, place, backup.Target{Client: client})).err
	})
}
