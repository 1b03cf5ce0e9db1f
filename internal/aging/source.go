package aging

import "embed"

// Source is the source of this package without this file, for the latency check of the gate.
//
//go:embed batch.go conn.go load.go plan.go routes.go topics.go verify.go visitors.go write.go
var Source embed.FS
