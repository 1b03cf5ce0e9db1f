// Package dialer lets a context replace the network that the load generator and the commands dial. A test can thereby
// run the production code on an in-memory network, and on the simulated clock of testing/synctest.
package dialer

import (
	"context"
	"net"
)

// Func opens a connection.
type Func func(ctx context.Context, network, address string) (net.Conn, error)

type key struct{}

// With returns a context that carries a replacement for the network.
func With(ctx context.Context, dial Func) context.Context { return context.WithValue(ctx, key{}, dial) }

// Replaced reports whether ctx carries a replacement. Its users must then not wait in system calls, because a simulated
// clock stands still meanwhile.
func Replaced(ctx context.Context) bool { return ctx.Value(key{}) != nil }

// From returns the replacement that ctx carries, or else the real network.
func From(ctx context.Context) Func {
	if dial, ok := ctx.Value(key{}).(Func); ok {
		return dial
	}
	return new(net.Dialer).DialContext
}
