package simdisk

import "embed"

// Source is the source of this package without this file, for the latency check.
//
//go:embed calls.go disk.go file.go mount.go pagecache.go
var Source embed.FS
