package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"dyno/internal/awskeys"
)

// bucket is a backup location in S3 or an S3-compatible store.
type bucket struct {
	cl           *minio.Client
	name, prefix string
	timeout      time.Duration // how long a request may stall, and how long a failing request is retried
	answered     atomic.Bool   // the server has answered a request
}

// defaultEndpoint is the endpoint of Amazon S3.
const defaultEndpoint = "https://s3.amazonaws.com"

// openS3 opens the S3 location bucket/prefix. endpoint is a URL, and defaults to AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL
// or Amazon S3. The access keys come only from the environment or the shared credentials file. openS3 sends
// no request, because keys that are limited to the prefix may not ask whether the bucket exists.
func openS3(where, endpoint string) (Place, error) {
	if strings.Contains(where, "@") {
		// The location might contain access keys, so the error does not quote the location.
		return nil, usage("invalid S3 location: want s3://bucket/prefix, with the keys in the environment")
	}
	name, prefix, _ := strings.Cut(where, "/")
	if err := errors.Join(s3utils.CheckValidBucketName(name), s3utils.CheckValidObjectNamePrefix(prefix)); err != nil {
		return nil, usage("invalid S3 location: %w", err)
	}
	endpoint = cmp.Or(endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), defaultEndpoint)
	at, err := url.Parse(endpoint)
	if err != nil || !validEndpoint(at) {
		// The endpoint might contain a password, so the error does not quote the endpoint.
		return nil, usage("invalid endpoint: want a URL like https://s3.example.com:9000")
	}
	keys, err := awskeys.Find("", "")
	if err != nil {
		return nil, usage("%w", err)
	}
	cl, err := minio.New(at.Host, &minio.Options{
		Creds:  credentials.NewStaticV4(keys.Access, keys.Secret, keys.Token),
		Secure: at.Scheme == "https", MaxRetries: attemptsMax,
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, usage("%w", err)
	}
	return &bucket{cl: cl, name: name, prefix: strings.Trim(prefix, "/"), timeout: time.Minute}, nil
}

// validEndpoint reports whether a URL is an HTTP or HTTPS URL with a host, and without a user or a path.
func validEndpoint(at *url.URL) bool {
	isHTTP := at.Scheme == "http" || at.Scheme == "https"
	onlyHost := at.Host != "" && at.User == nil && strings.Trim(at.Path, "/") == ""
	return isHTTP && onlyHost
}

func (b *bucket) key(name string) string { return path.Join(b.prefix, name) }

// watchdog is a context that is cancelled when a request makes no progress for bucket.timeout. It is needed because a
// server can stall in the middle of an object and keep the connection open.
type watchdog struct {
	context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	every  time.Duration
}

var errStalled = errors.New("the server stalled: no progress before the timeout")

func (b *bucket) watch(ctx context.Context) *watchdog {
	ctx, cancel := context.WithCancelCause(ctx)
	return &watchdog{ctx, cancel, time.AfterFunc(b.timeout, func() { cancel(errStalled) }), b.timeout}
}

// end stops the watchdog and returns err, or errStalled if the watchdog caused the failure.
func (w *watchdog) end(err error) error {
	w.timer.Stop()
	if err != nil && context.Cause(w) == errStalled {
		err = errStalled
	}
	w.cancel(nil)
	return err
}

// reader resets the stall timeout on every read.
type reader struct {
	io.Reader
	on *watchdog
}

func (r reader) Read(b []byte) (int, error) {
	r.on.timer.Reset(r.on.every)
	return r.Reader.Read(b)
}

// progress resets the stall timeout whenever an upload has sent bytes. Watching the reads of the uploaded data would
// not work, because the S3 library buffers the whole object.
type progress struct{ on *watchdog }

func (p progress) Read(sent []byte) (int, error) {
	p.on.timer.Reset(p.on.every)
	return len(sent), nil
}

// Put uploads the object in a single request, which the server applies atomically.
func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.retry(ctx, func(w *watchdog) (int, error) {
		_, err := b.cl.PutObject(w, b.name, b.key(name), bytes.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, Progress: progress{w}})
		return 0, err
	})
}

func (b *bucket) Get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	err = b.retry(ctx, func(w *watchdog) (int, error) {
		body, _, _, err := minio.Core{Client: b.cl}.GetObject(w, b.name, b.key(name), minio.GetObjectOptions{})
		if err != nil {
			return 0, err
		}
		data, err = io.ReadAll(io.LimitReader(reader{body, w}, limit))
		return len(data), errors.Join(err, body.Close())
	})
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotFound {
		err = errMissing
	}
	return data, err
}

func (b *bucket) List(ctx context.Context, prefix string) (list map[string]int64, err error) {
	above := strings.TrimSuffix(b.key("x"), "x")
	err = b.retry(ctx, func(w *watchdog) (int, error) {
		list = map[string]int64{}
		below := minio.ListObjectsOptions{Prefix: above + prefix, Recursive: true}
		for o := range b.cl.ListObjectsIter(w, b.name, below) {
			if o.Err != nil {
				return len(list), o.Err
			}
			w.timer.Reset(w.every)
			list[strings.TrimPrefix(o.Key, above)] = o.Size
		}
		return len(list), w.Err() // the library ends a cancelled listing without an error
	})
	if err != nil {
		return nil, fmt.Errorf("s3://%s/%s: %w", b.name, above+prefix, err)
	}
	return list, nil
}
