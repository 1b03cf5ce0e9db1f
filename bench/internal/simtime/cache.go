package simtime

import (
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"dyno/bench/internal/simtime/probe/wire"
	"dyno/bench/record"
)

// cachedProbesMax limits the probes whose outcomes are kept. Each needs one or two megabytes.
const cachedProbesMax = 64

// cached returns a probe that stores its outcomes in the user's cache directory. An outcome depends only on the job and
// on the executable, so the executable's hash is the key. A cache that cannot be read or written only costs time.
func cached(probe Probe, exe string) Probe {
	root, rootErr := os.UserCacheDir()
	content, err := os.ReadFile(exe)
	if rootErr != nil || err != nil {
		return probe
	}
	root, hash := filepath.Join(root, "dyno", "simulated"), sha256.Sum256(content)
	dir := filepath.Join(root, fmt.Sprintf("%x", hash[:16]))
	if os.MkdirAll(dir, 0o755) != nil || os.Chtimes(dir, time.Time{}, time.Now()) != nil {
		return probe
	}
	evict(root)
	return func(ctx context.Context, job wire.Job) (wire.Outcome, error) {
		if slices.Contains(wire.RealTime, job.Scenario) { // depends on the kernel
			return probe(ctx, job)
		}
		file := filepath.Join(dir, fmt.Sprintf("%s-%d.json.gz", job.Scenario, job.Seed))
		if o, ok := load(file); ok && !job.Explain {
			return o, nil
		}
		o, err := probe(ctx, job)
		if err == nil && o.Failure == "" && !job.Explain { // a failure may be the machine's fault
			store(file, o)
		}
		return o, err
	}
}

func load(file string) (o wire.Outcome, ok bool) {
	b, _ := os.ReadFile(file) // a missing file has no header
	r, err := gzip.NewReader(bytes.NewReader(b))
	if err != nil {
		return o, false
	}
	var plain bytes.Buffer
	_, err = plain.ReadFrom(r) // verifies the checksum
	return o, err == nil && json.Unmarshal(plain.Bytes(), &o) == nil
}

func store(file string, o wire.Outcome) {
	var b bytes.Buffer
	if w := gzip.NewWriter(&b); json.NewEncoder(w).Encode(o) == nil && w.Close() == nil {
		_ = record.WriteWhole(file, b.Bytes()) // the job runs again next time
	}
}

// evict removes the outcomes of the probes that were built longest ago.
func evict(root string) {
	dirs, _ := os.ReadDir(root) // nothing is removed after an error
	used := map[string]time.Time{}
	for _, d := range dirs {
		if info, err := d.Info(); err == nil {
			used[d.Name()] = info.ModTime()
		}
	}
	slices.SortFunc(dirs, func(a, b os.DirEntry) int { return used[b.Name()].Compare(used[a.Name()]) })
	for _, d := range dirs[min(len(dirs), cachedProbesMax):] {
		_ = os.RemoveAll(filepath.Join(root, d.Name())) // the next check tries again
	}
}
