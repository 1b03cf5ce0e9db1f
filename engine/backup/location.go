package backup

import (
	"context"
	"fmt"
	"maps"
	"strings"
)

// Place is a backup location that stores objects by name. Names are slash-separated paths without "..". All methods are
// safe for concurrent use.
type Place interface {
	// Put stores an object atomically and durably.
	Put(ctx context.Context, name string, data []byte) error
	// Get returns at most limit bytes of an object, or errMissing if the object does not exist.
	Get(ctx context.Context, name string, limit int64) ([]byte, error)
	// List returns the size of each object whose name begins with prefix. The prefix must end in a slash.
	List(ctx context.Context, prefix string) (map[string]int64, error)
}

// Open opens a backup location, which is either a directory or s3://bucket/prefix. endpoint is the URL of the S3 server
// (see openS3). If the write flag is set, Open creates a missing directory. It returns ErrUsage for an invalid
// location. A missing bucket or a wrong key shows at the first request.
func Open(_ context.Context, where, endpoint string, write bool) (Place, error) {
	scheme, rest, remote := strings.Cut(where, "://")
	switch {
	case where == "":
		return nil, usage("no backup location: give a directory or s3://bucket/prefix")
	case remote && scheme == "s3":
		return openS3(rest, endpoint)
	case remote:
		return nil, usage("unsupported scheme %s://: want a directory or s3://bucket/prefix", scheme)
	case endpoint != "":
		return nil, usage("an endpoint applies only to s3://bucket/prefix, not to a directory")
	}
	return openDir(where, write)
}

// listObjects returns the sizes of all manifests and record objects. It ignores unrelated objects in the backup
// location.
func listObjects(ctx context.Context, at Place) (map[string]int64, error) {
	all := map[string]int64{}
	for _, prefix := range []string{backupsDir, recordsDir} {
		some, err := at.List(ctx, prefix)
		if err != nil {
			return nil, fmt.Errorf("failed to list the backup location: %w", err)
		}
		maps.Copy(all, some)
	}
	return all, nil
}
