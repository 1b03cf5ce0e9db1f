package record

import (
	"debug/buildinfo"
	"runtime/debug"
	"strings"
)

// Source returns the commit that the running binary was built from, as stamped by the toolchain. The hash is Unknown if
// the binary was built without version control information.
func Source() Commit {
	info, _ := debug.ReadBuildInfo()
	return commitOf(info)
}

// SourceOf returns the commit that the Go binary at path was built from. The hash is Unknown if the file has no such
// information.
func SourceOf(path string) Commit {
	info, _ := buildinfo.ReadFile(path)
	return commitOf(info)
}

// Unknown is the commit hash of a binary that was built without version control information.
const Unknown = "unknown"

// Exact reports whether the commit fully identifies the source: the hash is known and the tree was clean.
func (c Commit) Exact() bool { return c.Hash != "" && c.Hash != Unknown && !c.Dirty }

// stampFlag is the linker flag with which `make build` records the commit in case Go's own VCS stamp is missing or
// wrong. The variable that the flag names does not exist, but the flag itself appears in the build information.
const stampFlag = "-X dyno/bench/record.commit="

// commitOf extracts the commit from build information, which may be nil.
func commitOf(info *debug.BuildInfo) Commit {
	c := Commit{Hash: Unknown}
	if info == nil {
		return c
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "-ldflags":
			if _, stamp, ok := strings.Cut(s.Value, stampFlag); ok && stamp != "" {
				c.Hash, _, c.Dirty = strings.Cut(stamp, "+")
				return c
			}
		case "vcs.revision":
			c.Hash = s.Value
		case "vcs.modified":
			c.Dirty = s.Value == "true"
		}
	}
	return c
}
