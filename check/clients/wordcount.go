package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"math/rand/v2"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"dyno/internal/proc"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	wordCountName = "word-count"

	killInterval   = 10 * time.Second
	downtime       = 3 * time.Second // between the kill of a process and its restart
	stallMax       = 2 * time.Minute // without a new count
	lineInterval   = 10 * time.Millisecond
	linePartitions = 4
	vocabulary     = 1000
)

// wordCount is a run of an exactly-once Kafka Streams application (WordCount.java) on three nodes, during which the
// nodes and the two instances of the application are killed. The application writes every count of every word, so a
// reader of committed records must see the counts 1, 2, 3 and so on, up to the number of times that the word was sent.
type wordCount struct {
	client  *kgo.Client
	fail    context.CancelCauseFunc
	victims []victim
	sent    map[string]int
	counted map[string]int
	total   atomic.Int64 // the sum of counted
}

// victim is a node or an instance of the application.
type victim struct {
	name    string
	command []string
	log     string
	run     *process
}

// start starts the victim's process, which appends its standard error to the log file.
func (v *victim) start(ctx context.Context) (err error) {
	command := append([]string{"sh", "-c", `exec "$@" 2>>"$0"`, v.log}, v.command...)
	v.run, err = start(ctx, command, nil)
	return err
}

// kill ends the victim's process with SIGKILL. It fails if the process has already exited.
func (v *victim) kill() error {
	if err := v.run.Cmd.Process.Kill(); err != nil {
		return fmt.Errorf("%s has exited by itself; see %s", v.name, v.log)
	}
	<-v.run.Exited
	return nil
}

// wordCountCheck returns the check for a selection of the form word-count or word-count/DURATION.
func wordCountCheck(selection string) check {
	return check{selection, func(ctx context.Context, dyno, dir string) (tally, error) {
		_, text, _ := strings.Cut(selection, "/")
		duration, err := time.ParseDuration(cmp.Or(text, "10m"))
		if err != nil {
			return tally{}, err
		}
		if err := maven(dir, dir+"/streams", "streams-pom.xml", "WordCount.java").install(ctx, dir); err != nil {
			return tally{}, fmt.Errorf("%w: %w", errLeftOut, err)
		}
		result := tally{Subject: "Kafka Streams"}
		if err = runWordCount(ctx, dyno, dir, duration); err == nil {
			result.Passed++
		}
		return result, err
	}}
}

func runWordCount(ctx context.Context, dyno, dir string, duration time.Duration) error {
	home := filepath.Join(dir, wordCountName)
	ctx, stop := context.WithCancel(ctx) // kills the processes
	defer stop()
	c, err := newCluster(ctx, dyno, home, 3)
	if err != nil {
		return err
	}
	if err := c.separate(ctx, dyno, nil); err != nil {
		return err
	}
	w := &wordCount{sent: map[string]int{}, counted: map[string]int{}}
	w.client, err = kgo.NewClient(seeds(c.brokers), kgo.DefaultProduceTopic("lines"), kgo.ConsumeTopics("counts"),
		kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		// franz-go remembers the leader epoch of the last record that it returns. If it skipped a marker of a newer
		// epoch, it would take the next leader change for a loss of records.
		kgo.KeepControlRecords())
	if err != nil {
		return err
	}
	defer w.client.Close()
	created, err := kadm.NewClient(w.client).CreateTopics(ctx, linePartitions, 3, nil, "lines", "counts")
	if err := errors.Join(err, created.Error()); err != nil {
		return err
	}
	for _, n := range c.nodes {
		serve := []string{dyno, "serve", "--config", n.Config}
		w.victims = append(w.victims, victim{fmt.Sprint("node ", n.ID), serve, n.logFile(), n.run})
	}
	for _, name := range []string{"instance-1", "instance-2"} {
		state := filepath.Join(home, name)
		v := victim{name, append(jvm(dir+"/streams"), "WordCount", c.brokers, state), state + ".log", nil}
		if err := v.start(ctx); err != nil {
			return err
		}
		w.victims = append(w.victims, v)
	}
	err = w.run(ctx, duration)
	for _, v := range w.victims {
		err = errors.Join(err, v.kill())
	}
	return err
}

// run sends lines and kills processes for the given duration. It then waits for the remaining counts.
func (w *wordCount) run(processCtx context.Context, duration time.Duration) error {
	ctx, cancel := context.WithTimeout(processCtx, duration+stepTimeout)
	defer cancel()
	ctx, w.fail = context.WithCancelCause(ctx)
	read, killed := make(chan error, 1), make(chan struct{})
	go func() {
		err := w.readCounts(ctx)
		w.fail(err)
		read <- err
	}()
	go func() {
		defer close(killed)
		if err := w.killInTurn(ctx, processCtx, int(duration/killInterval)); err != nil {
			w.fail(err)
		}
	}()
	w.sendLines(ctx, killed)
	if err := <-read; err != nil {
		return fmt.Errorf("the check failed after %d words: %w", w.total.Load(), err)
	}
	for word, sent := range w.sent {
		if w.counted[word] != sent {
			return fmt.Errorf("the word %s was sent %d times, but its count is %d", word, sent, w.counted[word])
		}
	}
	log.Printf("  all %d words were counted exactly once", w.total.Load())
	return nil
}

// killInTurn kills one process in each interval, and restarts it. Each round kills all processes in a random order.
// The kills begin after the first count, and the counts must keep arriving, so that the kills interrupt transactions.
func (w *wordCount) killInTurn(ctx, processCtx context.Context, kills int) error {
	for w.total.Load() == 0 && proc.Sleep(ctx, lineInterval) == nil {
	}
	var order []int
	counted, countedAt := int64(0), time.Now()
	for i := range kills {
		if len(order) == 0 {
			order = rand.Perm(len(w.victims))
		}
		v := &w.victims[order[0]]
		order = order[1:]
		if proc.Sleep(ctx, killInterval-downtime) != nil {
			return nil
		}
		if total := w.total.Load(); total > counted {
			counted, countedAt = total, time.Now()
		} else if time.Since(countedAt) > stallMax {
			return fmt.Errorf("no word was counted for %v", stallMax)
		}
		log.Printf("  kill %d of %d: %s; %d words are counted", i+1, kills, v.name, counted)
		if err := v.kill(); err != nil {
			return err
		}
		_ = proc.Sleep(ctx, downtime) // the victim is restarted even if ctx has ended
		if err := v.start(processCtx); err != nil {
			return err
		}
	}
	return nil
}

// The last line of each partition consists of endWords words that begin with endPrefix. These words are spread over all
// partitions of the later topics. Once they are counted, no earlier word can still be on its way.
const (
	endPrefix = "end"
	endWords  = 100
)

// sendLines sends random words until the done channel is closed, and then sends the last line of each partition.
func (w *wordCount) sendLines(ctx context.Context, done <-chan struct{}) {
	send := func(partition int32, words ...string) {
		for _, word := range words {
			w.sent[word]++
		}
		line := &kgo.Record{Partition: partition, Value: []byte(strings.Join(words, " "))}
		w.client.Produce(ctx, line, func(_ *kgo.Record, err error) {
			if err != nil {
				w.fail(fmt.Errorf("failed to send a line: %w", err))
			}
		})
	}
	for sending := true; sending; {
		select {
		case <-time.After(lineInterval):
			send(rand.Int32N(linePartitions), "the", strconv.Itoa(rand.N(vocabulary)), strconv.Itoa(rand.N(vocabulary)))
		case <-done:
			sending = false
		}
	}
	var last []string
	for i := range endWords {
		last = append(last, endPrefix+strconv.Itoa(i))
	}
	for partition := range int32(linePartitions) {
		send(partition, last...)
	}
}

// readCounts checks that each count of a word is one higher than its previous count. It returns after the last lines.
func (w *wordCount) readCounts(ctx context.Context) error {
	for left := endWords * linePartitions; left > 0; {
		fetches := w.client.PollFetches(ctx)
		if err := fetches.Err(); err != nil {
			return cmp.Or(context.Cause(ctx), err)
		}
		for r := range fetches.RecordsAll() {
			if r.Attrs.IsControl() {
				continue
			}
			word := string(r.Key)
			w.counted[word]++
			if string(r.Value) != strconv.Itoa(w.counted[word]) {
				return fmt.Errorf("the word %s has the count %s at offset %d of partition %d, but %d is next", word,
					r.Value, r.Offset, r.Partition, w.counted[word])
			}
			w.total.Add(1)
			if strings.HasPrefix(word, endPrefix) {
				left--
			}
		}
	}
	return nil
}
