package loadgen

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"dyno/internal/textfile"
	"dyno/loadgen/internal/client"
	"dyno/loadgen/internal/learn"
)

// LearnOptions configures Learn. A field's zero value selects its default.
type LearnOptions struct {
	// Out is the path of the workload file; default traffic.yaml.
	Out string
	// Last is the longest period to learn; default 1 h. The period ends with the newest record.
	Last time.Duration
	// MaxBytes limits the bytes that are received from the cluster; default 256 MiB.
	MaxBytes int64
	// ReadRate limits the mean bytes per second that are received; default 20 MB/s.
	ReadRate int64
	// Progress, if set, is called with the share of the sample that has been read, and with the bytes received.
	Progress func(done float64, received int64)
}

const (
	learnBytesMin = 64 << 10
	// connectBytes is the part of LearnOptions.MaxBytes that is set aside for the first login, which is not metered.
	connectBytes = 8 << 10
	learnWatch   = 5 * time.Second
)

// Learn samples existing topics and writes a workload file that reproduces their traffic. It changes nothing in the
// cluster, and the file holds no content of any record. Learn uses only the fields Brokers, Topic, TLS, SASL and
// ConnectTimeout of cfg. Topic may hold patterns such as orders.*, in the syntax of path.Match. Learn returns a summary
// for the user, which ends with the command that runs the workload.
//
// If only a part could be learnt, Learn writes that part and returns the summary together with ErrIncomplete. Such a
// workload never replaces an existing file, and goes to a file with the suffix .partial instead. If nothing could be
// learnt, Learn writes no file and fails with ErrUsage or ErrUnreachable.
func Learn(ctx context.Context, cfg Config, opts LearnOptions) (summary string, err error) {
	path := cmp.Or(opts.Out, "traffic.yaml")
	o := learn.Options{
		Last: cmp.Or(opts.Last, time.Hour), MaxBytes: cmp.Or(opts.MaxBytes, 256<<20) - connectBytes,
		ReadRate: cmp.Or(opts.ReadRate, 20e6), Watch: learnWatch, Generate: generateModel, Progress: opts.Progress,
		Timeout: min(max(cfg.ConnectTimeout, 10*time.Second), 15*time.Minute),
	}
	for name := range strings.SplitSeq(cfg.Topic, ",") {
		o.Topics = append(o.Topics, strings.TrimSpace(name))
	}
	if err := cmp.Or(checkLearning(&o), checkLearnPath(path)); err != nil {
		return "", err
	}
	cl, err := Connect(ctx, cfg)
	if err != nil {
		return "", err
	}
	defer cl.Close()
	result, incomplete := learn.Run(ctx, cl, o)
	if result == nil {
		return "", client.Refusal(fmt.Errorf("nothing was learnt: %w", incomplete))
	}
	verb, kept := "wrote", ""
	if _, err := os.Stat(path); err == nil && incomplete != nil {
		path, kept = path+".partial", ", and kept "+path
	} else if err == nil {
		verb = "replaced"
	}
	if err := textfile.WriteWhole(path, result.File); err != nil {
		return result.Summary, fmt.Errorf("failed to write the workload: %w", err)
	}
	summary = fmt.Sprintf("%s\n%s %s%s\nnext: dyno load --brokers TARGET:9092 --topic replay --create "+
		"--workload %s %s\n", result.Summary, verb, path, kept, shellWord(path), result.Flags)
	if incomplete != nil {
		return summary, fmt.Errorf("%w: %w", ErrIncomplete, incomplete)
	}
	return summary, nil
}

var plainWord = regexp.MustCompile(`^[\w+,./:@-]+$`)

// shellWord quotes a text for a POSIX shell, unless the shell would leave the text unchanged.
func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

func isBadPattern(text string) bool {
	_, err := path.Match(text, "")
	return err != nil
}

func checkLearning(o *learn.Options) error {
	names := slices.Sorted(slices.Values(o.Topics))
	switch {
	case names[0] == "" || len(slices.Compact(names)) < len(o.Topics):
		return usage("topics %q: give --topic with different names, separated by commas", strings.Join(o.Topics, ","))
	case slices.ContainsFunc(names, isBadPattern):
		return usage("topics %q: a pattern is invalid: want *, ? or [a-c]", strings.Join(o.Topics, ","))
	case o.Last < time.Second:
		return usage("last %v: want at least 1s", o.Last)
	case o.MaxBytes+connectBytes < learnBytesMin:
		return usage("max-bytes %d: want at least %d KiB", o.MaxBytes+connectBytes, learnBytesMin>>10)
	case o.ReadRate < 1000:
		return usage("read-rate of %d bytes per second: want at least 1KB/s", o.ReadRate)
	}
	return nil
}

// checkLearnPath finds a wrong path before the cluster is read.
func checkLearnPath(path string) error {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return usage("out %s: want a regular file", path)
	} else if info, err := os.Stat(filepath.Dir(path)); err != nil || !info.IsDir() {
		return usage("out %s: there is no directory %s", path, filepath.Dir(path))
	}
	return nil
}
