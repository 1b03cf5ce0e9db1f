package localcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/engine"
)

var errForeignProcess = errors.New("an unrelated process responds on the admin port")

const (
	probeInterval  = 20 * time.Millisecond // the time between requests to /readyz
	probeTimeout   = 5 * time.Second
	probeBytesMax  = 4 << 10
	reportInterval = 5 * time.Second // the time between progress messages
	stallTimeout   = 2 * time.Minute // how long startup may continue without progress on any node
)

// awaitReady waits until every node is ready for clients, and prints the progress every reportInterval. It fails if a
// node exits, or if no node makes progress for stallTimeout. There is no overall deadline, because the startup time
// depends on how much of its log a node has to read.
func (c *children) awaitReady(ctx context.Context, client *http.Client, clusterID string, errs io.Writer) error {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	waiting := slices.Clone(c.list)
	lastProgress, lastReport := time.Now(), time.Now()
	for {
		var last error
		waiting = slices.DeleteFunc(waiting, func(k *child) bool {
			err := k.probe(ctx, client, clusterID)
			if p, ok := errors.AsType[startupProgress](err); ok && p != k.progress {
				k.progress, lastProgress = p, time.Now()
			}
			last = cmp.Or(last, err)
			return err == nil
		})
		if len(waiting) == 0 {
			return nil
		}
		node := waiting[0].node
		if time.Since(lastProgress) > stallTimeout {
			return exitcode.Errorf(exitcode.Unavailable, "failed to start node %d: no progress for %v (%w); see %s",
				node.file.NodeID, stallTimeout, last, filepath.Join(node.dir, logName))
		}
		if time.Since(lastReport) > reportInterval {
			lastReport = time.Now()
			fmt.Fprintf(errs, "dyno: waiting for node %d: %v\n", node.file.NodeID, last)
		}
		select {
		case k := <-c.deaths:
			return k.exitError()
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
	}
}

// startupProgress is the /readyz response of a node that is still starting. Any change in this text counts as progress.
type startupProgress string

func (s startupProgress) Error() string { return string(s) }

// probe returns nil if the node is ready for clients, and otherwise an error that says why not. It checks the cluster
// and node IDs in the response, because an unrelated process might be listening on the node's port.
func (k *child) probe(ctx context.Context, client *http.Client, clusterID string) error {
	scheme := "http://"
	if k.node.file.AdminTLS.Cert != "" {
		scheme = "https://"
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, scheme+k.node.file.Admin+"/readyz", nil)
	if err != nil {
		return err
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.Header.Get(engine.HeaderCluster) != clusterID ||
		resp.Header.Get(engine.HeaderNode) != strconv.Itoa(int(k.node.file.NodeID)) {
		return errForeignProcess
	}
	if resp.StatusCode == http.StatusOK {
		return nil
	}
	b, err := io.ReadAll(io.LimitReader(resp.Body, probeBytesMax))
	if err != nil {
		return err
	}
	if strings.Contains(string(b), engine.CatchingUp) {
		return nil // the node already serves clients, which is enough for a cluster that is starting
	}
	return startupProgress(strings.TrimSpace(string(b)))
}
