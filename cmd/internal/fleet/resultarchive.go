package fleet

import (
	"archive/zip"
	"bufio"
	"bytes"
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"dyno/internal/textfile"
)

const (
	// archiveBytesMax keeps the encoded archive below the 10 MiB at which the kubelet rotates a log by default.
	archiveBytesMax = 6 << 20
	// unpackedBytesMax limits the total size of the files that Unpack writes.
	unpackedBytesMax = 1 << 30
	// archivePrefix starts each line of an archive in a log.
	archivePrefix    = "dyno-result "
	archiveLineBytes = 3000
	logLineBytesMax  = 16 << 20
)

// Pack writes the files of dir and a load's exit code to a log, as lines of a base64-encoded zip archive. If the
// archive would exceed archiveBytesMax, Pack omits the largest files and says so in the log.
func Pack(log io.Writer, dir string, code int) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a load that failed early has no directory
		return err
	}
	sizes := map[string]int64{}
	for _, e := range entries {
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			sizes[e.Name()] = info.Size()
		}
	}
	names := slices.SortedFunc(maps.Keys(sizes), func(a, b string) int { return cmp.Compare(sizes[b], sizes[a]) })
	archive, err := compress(dir, names, code)
	for ; err == nil && len(archive) > archiveBytesMax; archive, err = compress(dir, names, code) {
		fmt.Fprintf(log, "%s is omitted from the result, because it does not fit into the log\n", names[0])
		names = names[1:]
	}
	for line := range slices.Chunk(archive, archiveLineBytes) {
		if err == nil {
			_, err = fmt.Fprintln(log, archivePrefix+base64.StdEncoding.EncodeToString(line))
		}
	}
	return err
}

// compress returns a zip archive of the files. It gives up once the archive is larger than archiveBytesMax.
func compress(dir string, names []string, code int) ([]byte, error) {
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for _, name := range names {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return nil, err
		}
		entry, err := w.Create(name)
		for err == nil && b.Len() <= archiveBytesMax {
			_, err = io.CopyN(entry, f, 1<<20)
		}
		_ = f.Close()
		if err != nil && err != io.EOF {
			return nil, err
		}
	}
	err := errors.Join(w.SetComment(strconv.Itoa(code)), w.Close())
	return b.Bytes(), err
}

// Unpack reads a log that Pack wrote to, saves the files in dir, and returns the load's exit code. It copies all other
// lines of the log to rest as they arrive. It overwrites no file.
func Unpack(log io.Reader, rest io.Writer, dir string) (code int, err error) {
	var encoded []byte
	lines := bufio.NewScanner(log)
	lines.Buffer(nil, logLineBytesMax)
	for lines.Scan() {
		if text, ok := strings.CutPrefix(lines.Text(), archivePrefix); !ok {
			fmt.Fprintln(rest, textfile.Printable(lines.Text()))
		} else if len(encoded) < 2*archiveBytesMax {
			encoded = append(encoded, text...)
		}
	}
	if err := lines.Err(); err != nil {
		return 0, fmt.Errorf("failed to read the log: %w", err)
	}
	if len(encoded) == 0 {
		return 0, errors.New("the log contains no result: the pod has not started, is still running, or was killed")
	}
	raw, err := base64.StdEncoding.AppendDecode(nil, encoded)
	var archive *zip.Reader
	if err == nil {
		archive, err = zip.NewReader(bytes.NewReader(raw), int64(len(raw)))
	}
	if err == nil {
		code, err = checkArchive(archive)
	}
	if err != nil {
		return 0, fmt.Errorf("the result in the log is incomplete or damaged: %w", err)
	}
	if err := os.CopyFS(dir, archive); err != nil {
		return 0, fmt.Errorf("failed to save the result: %w", err)
	}
	return code, nil
}

// checkArchive returns the exit code in an archive, or an error if the archive is not a small directory of regular
// files. Package zip reads no more of a file than the size that the archive declares.
func checkArchive(archive *zip.Reader) (code int, err error) {
	room := uint64(unpackedBytesMax)
	for _, f := range archive.File {
		if !f.Mode().IsRegular() || strings.ContainsAny(f.Name, `/\`) {
			return 0, fmt.Errorf("%q is not a file of a result", f.Name)
		}
		if f.UncompressedSize64 > room {
			return 0, fmt.Errorf("the files exceed %d MiB", unpackedBytesMax>>20)
		}
		room -= f.UncompressedSize64
	}
	n, err := strconv.ParseUint(archive.Comment, 10, 8) // the exit code 256 would count as success
	return int(n), err
}
