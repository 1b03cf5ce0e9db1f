package memnet

import "embed"

// Source is the source of this package without this file, for the latency check of the gate.
//
//go:embed conn.go host.go memnet.go slowlink.go switch.go wire.go
var Source embed.FS
