package data_test

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"path"
	"strings"
	"time"

	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// This file writes and checks what a node of level 11 or later leaves behind over time: sorted segments, hollow
// entries, and indexes with many checkpoints that each list many producers.

const (
	quiet     = "quiet" // each producer has written one small record to each partition
	producers = 40
	sparse    = "sparse" // is compacted; every tenth record has its own key, and the other records share one key
	versions  = 50
	// checkpointsMin is the number of checkpoints that some index must have.
	checkpointsMin = 4
)

func quietValue(producer int) string { return fmt.Sprint("producer ", producer) }

func sparseRecord(n int) *kgo.Record {
	r := &kgo.Record{Topic: sparse, Key: []byte("shared"), Value: bytes.Repeat(fmt.Appendf(nil, "%4d", n), 1<<10)}
	if n%10 == 0 {
		r.Key = fmt.Append(nil, n)
	}
	return r
}

// aged adds the data of this file to the data of withFeatures.
func aged(c *cluster) []*vfs.Mem {
	c.cfg[0].WAL.SortAfter = time.Millisecond
	disks := withFeatures(c)
	client := c.client(kgo.ProducerBatchCompression(kgo.NoCompression()))
	defer client.Close()
	adm := kadm.NewClient(client)
	_, quietErr := adm.CreateTopic(c.ctx(), partitions, 1, map[string]*string{"retention.ms": new("-1")}, quiet)
	compacted := map[string]*string{"cleanup.policy": new("compact"), "max.compaction.lag.ms": new("100")}
	_, sparseErr := adm.CreateTopic(c.ctx(), 1, 1, compacted, sparse)
	c.must(quietErr, sparseErr)
	for n := range versions {
		c.must(client.ProduceSync(c.ctx(), sparseRecord(n)).FirstErr())
	}
	for n := range producers {
		c.produceQuietly(n)
		c.must(client.ProduceSync(c.ctx(), &kgo.Record{Topic: "filler", Value: make([]byte, 12<<10)}).FirstErr())
		c.awaitReclaim()
	}
	c.await("the node has sorted a segment, and has made an entry hollow", func() bool {
		found := surveyFiles(disks[0], c.cfg[0].DataDir)
		return found.sorted > 0 && found.hollowFrames > 0
	})
	return disks
}

// produceQuietly writes one record to each partition of the quiet topic, with a new producer id.
func (c *cluster) produceQuietly(producer int) {
	c.t.Helper()
	client := c.client()
	defer client.Close()
	var list []*kgo.Record
	for p := range int32(partitions) {
		list = append(list, &kgo.Record{Topic: quiet, Partition: p, Value: []byte(quietValue(producer))})
	}
	c.awaitProducerID(client)
	c.must(client.ProduceSync(c.ctx(), list...).FirstErr())
}

// holdsQuiet checks that each partition of the quiet topic has the records and the state of n producers.
func (c *cluster) holdsQuiet(n int) {
	c.t.Helper()
	client := c.client(kgo.ConsumeTopics(quiet))
	defer client.Close()
	for read, ctx := 0, c.ctx(); read < n*partitions; {
		fetches := client.PollFetches(ctx)
		c.must(fetches.Err())
		fetches.EachRecord(func(r *kgo.Record) {
			if read++; string(r.Value) != quietValue(int(r.Offset)) {
				c.t.Errorf("%s/%d has %q at offset %d", quiet, r.Partition, r.Value, r.Offset)
			}
		})
	}
	described, err := kadm.NewClient(client).DescribeProducers(c.ctx(), kadm.TopicsSet{quiet: nil})
	c.must(err)
	if got := len(described.SortedProducers()); got != n*partitions {
		c.t.Errorf("the partitions of %s know %d producers in total, want %d", quiet, got, n*partitions)
	}
}

// holdsSparse checks that the sparse topic has exactly the last record of each key.
func (c *cluster) holdsSparse() {
	c.t.Helper()
	list := c.readUntil(sparse, string(sparseRecord(versions-1).Value))
	if len(list) != versions/10+1 {
		c.t.Fatalf("%s has %d records, want %d", sparse, len(list), versions/10+1)
	}
	for i, r := range list {
		n := min(10*i, versions-1)
		if r.Offset != int64(n) || !bytes.Equal(r.Value, sparseRecord(n).Value) {
			c.t.Errorf("%s: record %d has offset %d and key %q, want offset %d", sparse, i, r.Offset, r.Key, n)
		}
	}
}

// fileSurvey counts the formats in a data directory.
type fileSurvey struct {
	shared, sorted int // segments
	hollowFrames   int
	checkpoints    int // in the index that has the most checkpoints
}

// surveyFiles skips the files that it cannot read, because the node may be running.
func surveyFiles(disk vfs.FS, dir string) (found fileSurvey) {
	list := func(dir string) (files []string) {
		names, _ := disk.List(dir)
		for _, name := range names {
			files = append(files, path.Join(dir, name))
		}
		return files
	}
	for _, file := range list(path.Join(dir, "wal")) {
		switch path.Ext(file) {
		case ".shared":
			found.shared++
		case ".packed":
			found.sorted++
		}
	}
	for _, partition := range list(path.Join(dir, "partitions")) {
		for _, file := range list(partition) {
			if path.Ext(file) == ".idx" {
				index, _ := readFile(disk, file)
				kinds := frameKinds(index)
				found.hollowFrames += strings.Count(kinds, "O")
				found.checkpoints = max(found.checkpoints, strings.Count(kinds, "K"))
			}
		}
	}
	return found
}

// frameKinds returns the letter of each frame of an index. Package store describes the format.
func frameKinds(index []byte) (kinds string) {
	const headerBytes, lengthAt, kindAt = 32, 4, 8
	for at := 0; at+headerBytes <= len(index); {
		kinds += string(rune(index[at+kindAt]))
		bodyBytes := int(binary.BigEndian.Uint32(index[at+lengthAt:]))
		at += headerBytes + (bodyBytes+7)&^7
	}
	return kinds
}
