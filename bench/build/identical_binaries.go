package build

import (
	"crypto/sha256"
	"debug/elf"
	"fmt"
	"io"
	"slices"
)

// ignoredSections are the ELF sections that may differ between two equivalent binaries:
//   - the line and name tables, which change when a comment moves code to other lines and which only tracebacks and
//     profiles read;
//   - the module table, which stores the lengths of the line and name tables;
//   - the build information;
//   - sections that are not loaded.
var ignoredSections = []string{".gopclntab", ".go.module", ".go.buildinfo", ".go.fipsinfo", ".note.go.buildid",
	".note.gnu.build-id",
	".symtab", ".strtab", ".shstrtab"}

// Difference describes the first difference between two binaries that were linked with the same function order. It
// returns "" if their text, data and symbols are equal, so that they execute the same instructions on the same data.
//
// Line tables are ignored, so a change that touches only comments is normally not a difference. However, a line table
// can grow enough to move later sections to another page. The binaries are then wrongly reported as different, which
// only costs an unnecessary benchmark.
func Difference(a, b string) (string, error) {
	const end = "end of file"
	x, err := describeImage(a)
	if err != nil {
		return "", fmt.Errorf("read binary %s: %w", a, err)
	}
	y, err := describeImage(b)
	if err != nil {
		return "", fmt.Errorf("read binary %s: %w", b, err)
	}
	x, y = append(x, end), append(y, end)
	for i := range min(len(x), len(y)) {
		if x[i] != y[i] {
			return x[i] + " and " + y[i], nil
		}
	}
	return "", nil
}

// describeImage describes the loaded parts of a binary: each section with a hash of its contents, then each symbol with
// its offset. The order is that of the ELF tables.
func describeImage(path string) (parts []string, err error) {
	f, err := elf.Open(path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // the file is read-only
	counts := func(s *elf.Section) bool {
		return s.Flags&elf.SHF_ALLOC != 0 && !slices.Contains(ignoredSections, s.Name)
	}
	for _, s := range f.Sections {
		if !counts(s) {
			continue
		}
		h := sha256.New()
		if s.Type != elf.SHT_NOBITS {
			if _, err := io.Copy(h, s.Open()); err != nil {
				return nil, fmt.Errorf("read %s: %w", s.Name, err)
			}
		}
		parts = append(parts, fmt.Sprintf("section %s of %d bytes, %x", s.Name, s.Size, h.Sum(nil)))
	}
	symbols, err := f.Symbols()
	if err != nil {
		return nil, fmt.Errorf("read symbols: %w", err)
	}
	for _, s := range symbols {
		if s.Section == elf.SHN_UNDEF || int(s.Section) >= len(f.Sections) || !counts(f.Sections[s.Section]) {
			continue
		}
		in := f.Sections[s.Section]
		parts = append(parts,
			fmt.Sprintf("symbol %s of %d bytes at %#x of %s", s.Name, s.Size, s.Value-in.Addr, in.Name))
	}
	return parts, nil
}
