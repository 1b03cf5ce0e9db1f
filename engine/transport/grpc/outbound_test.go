package grpctransport

import (
	"net"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/connectivity"
)

// A client whose connection has failed stays idle while it waits to be closed. If gRPC redials without a backoff,
// synctest.Wait never returns, and the test times out.
func TestFailedClientIsIdle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		raw, peer := net.Pipe()
		peer.Close()
		client, err := (&Transport{cfg: Config{DialTimeout: time.Second, PingEvery: time.Minute}}).client(raw)
		if err != nil {
			t.Fatal(err)
		}
		defer client.Close()
		client.Connect()
		synctest.Wait()
		if state := client.GetState(); state != connectivity.TransientFailure {
			t.Errorf("the client is in state %v, want a failure", state)
		}
	})
}
