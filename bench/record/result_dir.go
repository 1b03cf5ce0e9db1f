package record

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// These are the standard files in a result directory. The directory can also contain other files.
const (
	RunFile    = "run.json"
	BenchFile  = "bench.txt"
	ReportFile = "report.html"
)

// Dir is a result directory that is being written. It is not safe for concurrent use.
type Dir struct {
	id     string
	path   string
	sealed bool
}

// numbersMax is the maximum number of results per day. Testing the gate overnight produces several hundred results.
const numbersMax = 999

// CompareIDs orders result ids by day, then by number. It returns a negative value if a was created before b. A plain
// string comparison would sort number 100 between 10 and 11.
func CompareIDs(a, b string) int {
	dayA, restA, _ := strings.Cut(a, ".")
	dayB, restB, _ := strings.Cut(b, ".")
	numberA, nameA, _ := strings.Cut(restA, "-")
	numberB, nameB, _ := strings.Cut(restB, "-")
	return cmp.Or(cmp.Compare(dayA, dayB), cmp.Compare(len(numberA), len(numberB)), cmp.Compare(numberA, numberB),
		cmp.Compare(nameA, nameB))
}

// Create creates the directory root/YYYYMMDD.NN-name, in which NN is the first free number of that day (UTC). The
// number has two digits up to 99, and three digits up to numbersMax. A number is not reused while an entry with that
// number exists in root or in any of the additional directories that the caller passes. Concurrent writers are
// serialized by mkdir. Error: ErrFull.
func Create(root, name string, now time.Time, beside ...string) (*Dir, error) {
	if !nameForm.MatchString(name) {
		return nil, fmt.Errorf("create result: name %q must be lower-case letters, digits and dashes", name)
	}
	if err := os.MkdirAll(root, 0o755); err != nil {
		return nil, fmt.Errorf("create result root: %w", err)
	}
	day := now.UTC().Format("20060102")
	taken := map[string]bool{}
	for _, dir := range append(beside, root) {
		names, err := os.ReadDir(dir)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, fmt.Errorf("create result: %w", err)
		}
		for _, n := range names {
			number, _, _ := strings.Cut(n.Name(), "-")
			taken[number] = true
		}
	}
	for n := 1; n <= numbersMax; n++ {
		number := fmt.Sprintf("%s.%02d", day, n)
		if taken[number] {
			continue
		}
		d, err := claim(root, number, name)
		if errors.Is(err, fs.ErrExist) {
			continue
		}
		return d, err
	}
	return nil, fmt.Errorf("%w: %s in %s", ErrFull, day, filepath.Base(root))
}

// claim reserves a result number and creates the result directory. If two writers with different result names race for
// the same number, both could create their directories. To detect that race, claim first creates a temporary lock
// directory named after the number alone. It does not use flock, which does not work for directories on network file
// systems.
func claim(root, number, name string) (*Dir, error) {
	lock := filepath.Join(root, "."+number)
	if err := os.Mkdir(lock, 0o755); err != nil {
		return nil, err
	}
	defer os.Remove(lock)
	if taken, _ := filepath.Glob(filepath.Join(root, number+"-*")); len(taken) > 0 {
		return nil, fs.ErrExist
	}
	id := number + "-" + name
	path := filepath.Join(root, id)
	if err := os.Mkdir(path, 0o755); err != nil {
		return nil, err
	}
	return &Dir{id: id, path: path}, nil
}

// ID returns the result's id, which is the name of the directory.
func (d *Dir) ID() string { return d.id }

// Path returns the path of the directory.
func (d *Dir) Path() string { return d.path }

// Create creates a file in the result directory. It returns fs.ErrExist if the file exists. After Seal has been called,
// it returns ErrSealed for every name except report.html.
func (d *Dir) Create(name string) (*os.File, error) {
	if d.sealed && name != ReportFile {
		return nil, fmt.Errorf("create %s: %w", name, ErrSealed)
	}
	return os.OpenFile(filepath.Join(d.path, name), os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)
}

// Seal completes the result by writing bench.txt and then, atomically, run.json. Errors: ErrInvalid, ErrSealed.
func (d *Dir) Seal(run *Run) error {
	if d.sealed {
		return ErrSealed
	}
	run.Schema, run.ID = Schema, d.id
	var bench, whole bytes.Buffer
	if err := errors.Join(run.Encode(&whole), WriteBench(&bench, run)); err != nil {
		return err
	}
	err := WriteWhole(filepath.Join(d.path, BenchFile), bench.Bytes())
	if err == nil {
		err = WriteWhole(filepath.Join(d.path, RunFile), whole.Bytes())
	}
	if err != nil {
		return fmt.Errorf("could not finalize result %s: %w", d.id, err)
	}
	d.sealed = true
	return nil
}

// Abandon removes the directory unless it was sealed. It is idempotent.
func (d *Dir) Abandon() error {
	if d == nil || d.sealed {
		return nil
	}
	return os.RemoveAll(d.path)
}

// Forget removes the named files from dir. It ignores names that do not exist or are directories.
func Forget(dir string, names ...string) error {
	var errs []error
	for _, name := range names {
		path := filepath.Join(dir, name)
		err := unix.Unlink(path)
		notAFile := errors.Is(err, fs.ErrNotExist) || err == unix.ENOTDIR || err == unix.EISDIR
		if err != nil && !notAFile {
			errs = append(errs, fmt.Errorf("remove %s: %w", path, err))
		}
	}
	return errors.Join(errs...)
}

// Open reads the result in dir. Errors: ErrNotResult, ErrSchema, ErrInvalid.
func Open(dir string) (*Run, error) {
	f, err := os.Open(filepath.Join(dir, RunFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%w: %s has no %s", ErrNotResult, dir, RunFile)
	}
	if err != nil {
		return nil, fmt.Errorf("open result: %w", err)
	}
	defer f.Close()
	run, err := Decode(f)
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", filepath.Join(dir, RunFile), err)
	}
	return run, nil
}
