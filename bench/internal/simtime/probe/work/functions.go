package work

import (
	"bytes"
	"encoding/binary"
	"errors"
	"path"
	"regexp"
	"runtime/coverage"
	"strings"

	"dyno/bench/internal/simtime/probe/wire"
)

// function is a function with coverage counters.
type function struct {
	pkg, name  string
	display    string       // caches displayName
	statements []uint32     // by block; nil if the function does not count
	blocks     []wire.Block // nil unless the function belongs to the broker
	counters   []uint32     // by block; nil until the function is called
}

// These are offsets and sizes in version 1 of Go's coverage metadata. Source: src/internal/coverage/defs.go.
const (
	versionAt, packageCountAt, fileHeaderBytes      = 4, 16, 56
	packagePathAt, functionCountAt, blobHeaderBytes = 8, 40, 44
)

// readFunctions returns the functions of this program, by the numbers of the package and of the function.
func readFunctions() ([][]function, error) {
	var b bytes.Buffer
	if err := coverage.WriteMeta(&b); err != nil {
		return nil, err
	}
	meta := b.Bytes()
	if binary.LittleEndian.Uint32(meta[versionAt:]) != 1 {
		return nil, errors.New("this Go version has an unknown format of coverage metadata")
	}
	packages := make([][]function, binary.LittleEndian.Uint64(meta[packageCountAt:]))
	for i := range packages {
		packages[i] = readPackage(meta[binary.LittleEndian.Uint64(meta[fileHeaderBytes+8*i:]):])
	}
	return packages, nil
}

// varints is the unread rest of the metadata.
type varints []byte

func (v *varints) next() int {
	x, n := binary.Uvarint(*v)
	*v = (*v)[n:]
	return int(x)
}

func readPackage(blob []byte) []function {
	functions := make([]function, binary.LittleEndian.Uint32(blob[functionCountAt:]))
	v := varints(blob[blobHeaderBytes+4*len(functions):])
	texts := make([]string, v.next())
	for i := range texts {
		n := v.next()
		texts[i], v = string(v[:n]), v[n:]
	}
	pkg := texts[binary.LittleEndian.Uint32(blob[packagePathAt:])]
	if arithmetic.MatchString(pkg) {
		return functions
	}
	for i := range functions {
		v = blob[binary.LittleEndian.Uint32(blob[blobHeaderBytes+4*i:]):]
		blocks := v.next()
		name := texts[v.next()]
		file := texts[v.next()]
		functions[i] = function{pkg: pkg, name: name}
		if isHarness(pkg, file, name) || dependsOnMachine(pkg, name) {
			continue
		}
		functions[i].statements = make([]uint32, blocks)
		relative, inRepository := strings.CutPrefix(file, "dyno/")
		for block := range blocks {
			from := wire.Position{Line: v.next(), Column: v.next()}
			to := wire.Position{Line: v.next(), Column: v.next()}
			if inRepository {
				functions[i].blocks = append(functions[i].blocks, wire.Block{File: relative, From: from, To: to})
			}
			functions[i].statements[block] = uint32(v.next())
		}
		if pkg == "runtime/debug" && name == "FreeOSMemory" { // the seeded runtime skips it
			functions[i].statements[0] = pauseStatements
		}
	}
	return functions
}

// arithmetic matches the packages that compute a TLS handshake. One connection that is made by chance would outweigh
// seconds of other work. The statements of crypto/tls still count each handshake.
var arithmetic = regexp.MustCompile(`^crypto/(ecdh|internal/fips140/(mlkem|edwards25519|sha3|nistec|subtle))`)

// dependsOnMachine reports whether the seed leaves a function's statements open. Those of deepValueEqual depend on the
// order of two addresses, and madvise(2) fails if the kernel has no free huge page. The callees still count.
func dependsOnMachine(pkg, name string) bool {
	switch pkg {
	case "reflect":
		return name == "deepValueEqual"
	case "golang.org/x/sys/unix":
		return name == "Madvise" || name == "errnoErr"
	}
	return false
}

// isHarness reports whether a function belongs to the clients or to the model.
func isHarness(pkg, file, name string) bool {
	switch {
	case pkg == "dyno/wal/vfs":
		return strings.HasPrefix(path.Base(file), "mem") || strings.Contains(name, "memFile")
	case strings.HasSuffix(pkg, "/kmsg"):
		return strings.HasSuffix(name, "Request.AppendTo") || strings.HasSuffix(name, "Response.readFrom")
	case pkg == "main" || strings.HasPrefix(pkg, "dyno/bench/"):
		return true
	}
	return strings.HasSuffix(pkg, "/kgo") || strings.HasSuffix(pkg, "/kadm")
}

func (f *function) displayName() string {
	if f.display == "" {
		f.display = displayName(f.pkg, f.name)
	}
	return f.display
}

// The compiler adds these to the name of a function. A regular expression would take a tenth of a short workload.
var (
	receiverMarks   = strings.NewReplacer("(", "", "*", "", ")", "", "[...]", "")
	closureSuffixes = []string{".func", ".gowrap", ".deferwrap", "-range", "-fm"}
)

// displayName returns a name such as kafka.conn.metadata. A closure has the name of the function that contains it.
func displayName(pkg, name string) string {
	if strings.HasPrefix(name, "func.L") { // a closure in the declaration of a variable
		name = "init"
	}
	name = receiverMarks.Replace(name)
	for _, suffix := range closureSuffixes {
		if before, after, ok := strings.Cut(name, suffix); ok && (after == "" || after[0] <= '9') { // a digit or a dot
			name = before
		}
	}
	return path.Base(pkg) + "." + name
}
