package fleet

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"dyno/internal/dialer"
	"dyno/loadgen"

	"pgregory.net/rapid"
)

// Each run reads only the bytes of the same run, even if the previous run ended with unread bytes.
func TestChannelsKeepRunsApart(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		near, far := net.Pipe()
		defer near.Close()
		ends := []*peer{newPeer(near, ""), newPeer(far, "")}
		for run := range rapid.IntRange(1, 5).Draw(t, "runs") {
			sent := bytes.Repeat([]byte{byte(run)}, rapid.IntRange(0, 3*frameBytesMax).Draw(t, "sent"))
			got := make([]byte, rapid.IntRange(0, len(sent)).Draw(t, "read"))
			from := rapid.IntRange(0, 1).Draw(t, "sender")
			sender, receiver := ends[from].openChannel(), ends[1-from].openChannel()
			var wg sync.WaitGroup
			wg.Go(func() {
				_, _ = sender.Write(sent) // fails if the receiver ends the run first
				sender.release(true)
			})
			_, err := io.ReadFull(receiver, got)
			receiver.release(true)
			if wg.Wait(); err != nil || !bytes.Equal(got, sent[:len(got)]) {
				t.Fatalf("run %d did not read its own %d bytes: %v", run, len(got), err)
			}
		}
	})
}

func TestSilentPeerDoesNotHoldTheRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, far := net.Pipe()
		defer far.Close()
		p, began := newPeer(near, ""), time.Now()
		p.openChannel().release(true)
		next := p.openChannel()
		defer next.release(false)
		if _, err := next.Read(make([]byte, 1)); err == nil || time.Since(began) != answerTimeout {
			t.Errorf("after %v, the next run reads with the error %v", time.Since(began), err)
		}
	})
}

// The loads reach no broker, but they do take their agents through a whole run.
func TestPoolKeepsItsAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := NewPool(Coordinator{Log: log.New(io.Discard, "", 0)})
		pool.stop = func() {}
		evicted, evict := context.WithCancel(t.Context())
		var served []func() error
		for _, ctx := range []context.Context{t.Context(), evicted} {
			near, far := net.Pipe()
			served = append(served, async(func() error { return new(Agent).serve(ctx, far) }))
			p := newPeer(near, string(rune('a'+len(pool.agents))))
			must(p.receive())
			if err := p.send(message{Start: true}, 0); err != nil {
				t.Fatal(err)
			}
			pool.agents = append(pool.agents, p)
		}
		for range 3 {
			if _, err := pool.Run(t.Context(), loadgen.Config{}); !errors.Is(err, loadgen.ErrUsage) {
				t.Fatalf("got %v, want the error of the load", err)
			}
			time.Sleep(time.Hour) // a switch command or a deployment may take long
		}
		evict()
		synctest.Wait()
		silent := dialer.With(t.Context(), func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		for range 2 {
			_, err := pool.Run(silent, loadgen.Config{Brokers: []string{"broker.invalid:9092"}, Topic: "t"})
			wantError(t, err, "lost b")
		}
		pool.Close()
		if err := served[0](); err != nil {
			t.Errorf("the remaining agent ended with: %v", err)
		}
	})
}
