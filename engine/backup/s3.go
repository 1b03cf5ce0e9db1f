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
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"dyno/internal/awskeys"
	"dyno/internal/sleep"
)

// bucket is a backup location in S3 or an S3-compatible store.
type bucket struct {
	cl           *minio.Client
	name, prefix string
	timeout      time.Duration // how long to wait for a stalled or busy server
}

// defaultEndpoint is the endpoint of Amazon S3.
const defaultEndpoint = "https://s3.amazonaws.com"

// attemptsMax is how many times the S3 library tries a request before it returns the error. The attempts take about two
// seconds in total. See also retryWhileBusy.
const attemptsMax = 5

// openS3 opens the S3 location bucket/prefix. endpoint is a URL, and defaults to AWS_ENDPOINT_URL_S3, AWS_ENDPOINT_URL
// or Amazon S3. The access keys come only from the environment or the shared credentials file.
func openS3(ctx context.Context, where, endpoint string) (Place, error) {
	if strings.Contains(where, "@") {
		// The location might contain access keys, so the error does not quote the location.
		return nil, usage("invalid S3 location: want s3://bucket/prefix, with the keys in the environment")
	}
	name, prefix, _ := strings.Cut(where, "/")
	endpoint = cmp.Or(endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), defaultEndpoint)
	at, err := url.Parse(endpoint)
	if err != nil || at.Host == "" || at.User != nil || at.Scheme != "http" && at.Scheme != "https" ||
		strings.Trim(at.Path, "/") != "" {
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
	there, err := cl.BucketExists(ctx, name)
	if err == nil && !there {
		err = usage("there is no bucket %s at %s: create it first", name, at.Host)
	}
	if err != nil {
		return nil, fmt.Errorf("failed to open s3://%s at %s: %w", name, at.Host, err)
	}
	return &bucket{cl: cl, name: name, prefix: strings.Trim(prefix, "/"), timeout: time.Minute}, nil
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

// retryWhileBusy retries a request for up to bucket.timeout while the server asks clients to slow down.
func (b *bucket) retryWhileBusy(ctx context.Context, request func() error) error {
	for begun := time.Now(); ; {
		err := request()
		var answer minio.ErrorResponse
		busy := errors.As(err, &answer) &&
			(answer.StatusCode == http.StatusServiceUnavailable || answer.StatusCode == http.StatusTooManyRequests)
		if !busy || time.Since(begun) >= b.timeout || !sleep.For(ctx, time.Second) {
			return err
		}
	}
}

// Put uploads the object in a single request, which the server applies atomically.
func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.retryWhileBusy(ctx, func() error {
		w := b.watch(ctx)
		_, err := b.cl.PutObject(w, b.name, b.key(name), bytes.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, Progress: progress{w}})
		return w.end(err)
	})
}

// Get downloads an object, and restarts the download if the connection breaks in the middle of the object. The S3
// library itself retries failures that occur before the first byte.
func (b *bucket) Get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	for range attemptsMax {
		err = b.retryWhileBusy(ctx, func() (err error) {
			data, err = b.get(ctx, name, limit)
			return err
		})
		if err == nil || len(data) == 0 || ctx.Err() != nil || errors.Is(err, errStalled) {
			break
		}
	}
	return data, err
}

func (b *bucket) get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	w := b.watch(ctx)
	obj, err := b.cl.GetObject(w, b.name, b.key(name), minio.GetObjectOptions{})
	if err == nil {
		data, err = io.ReadAll(io.LimitReader(reader{obj, w}, limit))
		err = errors.Join(err, obj.Close())
	}
	if minio.ToErrorResponse(err).StatusCode == http.StatusNotFound {
		err = errMissing
	}
	return data, w.end(err)
}

func (b *bucket) List(ctx context.Context, prefix string) (list map[string]int64, err error) {
	err = b.retryWhileBusy(ctx, func() (err error) {
		list, err = b.list(ctx, prefix)
		return err
	})
	return list, err
}

func (b *bucket) list(ctx context.Context, prefix string) (map[string]int64, error) {
	w := b.watch(ctx)
	list, above := map[string]int64{}, strings.TrimSuffix(b.key("x"), "x")
	for o := range b.cl.ListObjects(w, b.name, minio.ListObjectsOptions{Prefix: above + prefix, Recursive: true}) {
		if o.Err != nil {
			return nil, w.end(o.Err)
		}
		w.timer.Reset(w.every)
		list[strings.TrimPrefix(o.Key, above)] = o.Size
	}
	return list, w.end(w.Err())
}
