package main

import (
	"context"
	"fmt"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
	"dyno/internal/simtest"
	"dyno/wal/vfs"

	"github.com/twmb/franz-go/pkg/kgo"
)

// TestActiveGroups runs `dyno group` on a group of each protocol that has a member, and control characters in its name.
func TestActiveGroups(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(t *simtest.T) {
		disk := vfs.NewMem(1)
		if err := engine.Format(disk, "data", "lab", 1); err != nil {
			t.Fatal(err)
		}
		node, err := engine.Open(engine.Config{
			FS: disk, Network: &t.Net, DataDir: "data", KafkaAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0",
			AdminAddr: "127.0.0.1:0",
			WAL:       engine.WALConfig{SegmentBytes: 4 << 20}, Log: slog.New(slog.DiscardHandler),
			Broker: map[string]string{"group.initial.rebalance.delay.ms": "0"},
		})
		if err != nil {
			t.Fatal(err)
		}
		defer node.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
		defer cancel()
		check := func(code int, want string, args ...string) {
			t.Helper()
			var out strings.Builder
			cmd := newRootCommand()
			cmd.SetIn(strings.NewReader("a\nb\nc\n"))
			cmd.SetOut(&out)
			cmd.SetArgs(append(args, "--brokers", node.KafkaAddr(), "--timeout", "2m"))
			err := cmd.ExecuteContext(ctx)
			got := fmt.Sprint(out.String(), err)
			if exitcode.Of(err) != code || !regexp.MustCompile(want).MatchString(got) {
				t.Fatalf("%q: got %s\nwant the exit code %d and %s", args, got, code, want)
			}
		}
		check(0, "created", "topic", "create", "t", "--partitions", "2")
		check(0, "t +3", "topic", "produce", "t", "--partition", "0")
		check(0, "t +3", "topic", "produce", "t", "--partition", "1")
		for kind, opts := range map[string][]kgo.Opt{"classic": nil, "consumer": {kgo.ServerSideBalancer()}} {
			name := kind + "\x1b[2J\n"
			check(0, "reset", "group", "reset-offsets", name, "--to=2", "--topic=t", "--partitions=0", "--create")
			member, err := kgo.NewClient(append(opts, kgo.SeedBrokers(node.KafkaAddr()), kgo.Dialer(t.Net.DialContext),
				kgo.ConsumerGroup(name),
				kgo.ConsumeTopics("t"), kgo.DisableAutoCommit(), kgo.SessionTimeout(3*time.Minute))...)
			if err != nil {
				t.Fatal(err)
			}
			defer member.Close()
			if err := member.PollFetches(ctx).Err(); err != nil {
				t.Fatal(err)
			}
			check(0, regexp.QuoteMeta(fmt.Sprintf("%q", name))+" +"+kind+" ", "group", "list")
			check(0, `(?s)TYPE +`+kind+`\n.*MEMBERS +1\nLAG +4\n.*t +0 +2 +3 +1 +\S\S.*t +1 +- +3 +3 +\S\S`,
				"group", "describe", name)
			check(exitcode.Unavailable, "the group is active", "group", "reset-offsets", name, "--to", "earliest")
			check(exitcode.Unavailable, "the group is active", "group", "delete", name)
		}
	})
}
