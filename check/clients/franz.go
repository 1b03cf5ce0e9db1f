package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/loadgen"
)

// codecs lists the compression codecs, indexed by their number in a batch's attributes.
var codecs = []string{"none", "gzip", "snappy", "lz4", "zstd"}

// franz is the test program for franz-go. It runs one of the jobs that type client describes.
func franz(ctx context.Context, job string, args []string, in io.Reader, out io.Writer) error {
	if job == "version" {
		_, err := fmt.Fprintln(out, "franz-go", franzVersion())
		return err
	}
	if job == "login" {
		for ; len(args) > 0; args = args[3:] {
			fmt.Fprintln(os.Stdout, cmp.Or(login(ctx, args[0], args[1], args[2]), errors.New("ok")))
		}
		return nil
	}
	opts := []kgo.Opt{seeds(args[0])}
	switch job {
	case "produce":
		if args[2] != defaults {
			opts = append(opts, codecOf(args[2]), kgo.AllowAutoTopicCreation())
		}
		return produce(ctx, args[1], in, out, opts...)
	case "quick-consume":
		return consume(ctx, in, out, append(opts, kgo.ConsumerGroup(args[1]), kgo.ConsumeTopics(args[1]))...)
	case "consume":
		start := kgo.ConsumeResetOffset(kgo.NewOffset().AtStart())
		opts = append(opts, kgo.ConsumerGroup(args[1]), kgo.ConsumeTopics(args[3:]...), start)
		if args[2] == "consumer" {
			opts = append(opts, kgo.ServerSideBalancer(), kgo.Balancers(kgo.RangeBalancer()))
		}
		return consume(ctx, in, out, opts...)
	}
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	return administrate(ctx, kadm.NewClient(cl), args[1], args[2], out)
}

// login runs one case of the "login" job. The group is named after the file.
func login(ctx context.Context, topic, records, file string) error {
	brokers, tls, sasl, readErr := loadgen.ReadClientProperties(file)
	opts, optsErr := loadgen.LoginOpts(ctx, tls, sasl)
	count, countErr := strconv.Atoi(records)
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(brokers...), kgo.ConsumerGroup("login-"+filepath.Base(file)),
		kgo.ConsumeTopics(topic))...)
	if err := errors.Join(readErr, optsErr, countErr, err); err != nil {
		return err
	}
	defer cl.Close()
	if err := cl.Ping(ctx); err != nil { // The producer would retry a failed login forever.
		return err
	}
	for range count {
		if err := cl.ProduceSync(ctx, &kgo.Record{Topic: topic}).FirstErr(); err != nil {
			return err
		}
		time.Sleep(100 * time.Millisecond)
	}
	return cmp.Or(cl.PollFetches(ctx).Err(), cl.CommitUncommittedOffsets(ctx))
}

func seeds(brokers string) kgo.Opt { return kgo.SeedBrokers(strings.Split(brokers, ",")...) }

func franzVersion() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if m.Path == "github.com/twmb/franz-go" {
				return m.Version
			}
		}
	}
	return "(unknown version)"
}

func codecOf(name string) kgo.Opt {
	return kgo.ProducerBatchCompression(map[string]kgo.CompressionCodec{
		"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
		"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
	}[name])
}

func produce(ctx context.Context, topic string, in io.Reader, out io.Writer, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		key, value, _ := strings.Cut(lines.Text(), " ")
		record := &kgo.Record{Topic: topic, Key: []byte(key), Value: []byte(value)}
		cl.Produce(ctx, record, func(r *kgo.Record, err error) {
			if err == nil {
				_, err = fmt.Fprintln(out, string(r.Key))
			}
			if err != nil {
				fail(err)
			}
		})
	}
	return errors.Join(lines.Err(), cl.Flush(ctx), context.Cause(ctx))
}

// consume reads records as a member of a group until the given input stream reaches EOF.
func consume(ctx context.Context, in io.Reader, out io.Writer, opts ...kgo.Opt) error {
	cl, err := kgo.NewClient(opts...)
	if err != nil {
		return err
	}
	defer cl.Close()
	ctx, leave := context.WithCancel(ctx)
	defer leave()
	go func() { // exits at the end of the input, or with the program
		_, _ = io.Copy(io.Discard, in) // treat a read error as the end of the input
		leave()
	}()
	for {
		fetches := cl.PollFetches(ctx)
		if ctx.Err() != nil {
			return nil
		}
		fetches.EachError(func(topic string, partition int32, err error) {
			log.Println(topic, partition, err) // only log the error, because the client retries
		})
		for _, r := range fetches.Records() {
			if _, err := fmt.Fprintln(out, r.Topic, r.Partition, r.Offset, string(r.Key), string(r.Value)); err != nil {
				return err
			}
		}
	}
}

// administrate runs the "admin" job. It creates a topic, and then deletes the group and the topic. It prints the number
// of nodes and the sum of the group's offsets.
func administrate(ctx context.Context, admin *kadm.Client, group, topic string, out io.Writer) error {
	if _, err := admin.CreateTopic(ctx, 3, -1, nil, topic); err != nil {
		return err
	}
	cluster, err := admin.BrokerMetadata(ctx)
	if err != nil {
		return err
	}
	offsets, err := admin.FetchOffsets(ctx, group)
	if err != nil {
		return err
	}
	if _, err := admin.DeleteGroup(ctx, group); err != nil {
		return err
	}
	if _, err := admin.DeleteTopic(ctx, topic); err != nil {
		return err
	}
	_, err = fmt.Fprintln(out, len(cluster.Brokers), sum(offsets))
	return err
}
