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
)

// bucket is a place in S3, or in what speaks its protocol.
type bucket struct {
	cl           *minio.Client
	name, prefix string
	patience     time.Duration // with a server that makes no progress, or is busy
}

// amazon is where buckets are if nobody says otherwise.
const amazon = "https://s3.amazonaws.com"

// triesMax is how often the library sends a request, within about two seconds, before its error counts. See whileBusy.
const triesMax = 5

// openS3 opens bucket/prefix. The endpoint is a URL; without one it is that of AWS_ENDPOINT_URL, or Amazon's. Keys
// come from the environment or the shared credentials file, and from nowhere else.
func openS3(ctx context.Context, where, endpoint string) (Place, error) {
	if strings.Contains(where, "@") {
		return nil, usage("want s3://bucket/prefix, and keys in the environment") // there may be some in it
	}
	name, prefix, _ := strings.Cut(where, "/")
	endpoint = cmp.Or(endpoint, os.Getenv("AWS_ENDPOINT_URL_S3"), os.Getenv("AWS_ENDPOINT_URL"), amazon)
	at, err := url.Parse(endpoint)
	if err != nil || at.Host == "" || at.User != nil || at.Scheme != "http" && at.Scheme != "https" || strings.Trim(at.Path, "/") != "" {
		return nil, usage("want an endpoint like https://s3.example.com:9000") // it may hold a password
	}
	keys, err := awskeys.Find("", "")
	if err != nil {
		return nil, usage("%w", err)
	}
	cl, err := minio.New(at.Host, &minio.Options{
		Creds:  credentials.NewStaticV4(keys.Access, keys.Secret, keys.Token),
		Secure: at.Scheme == "https", MaxRetries: triesMax,
		Region: cmp.Or(os.Getenv("AWS_REGION"), os.Getenv("AWS_DEFAULT_REGION")),
	})
	if err != nil {
		return nil, usage("%w", err)
	}
	there, err := cl.BucketExists(ctx, name)
	if err == nil && !there {
		err = usage("there is no bucket %s at %s: make it first", name, at.Host)
	}
	if err != nil {
		return nil, fmt.Errorf("open s3://%s at %s: %w", name, at.Host, err)
	}
	return &bucket{cl: cl, name: name, prefix: strings.Trim(prefix, "/"), patience: time.Minute}, nil
}

func (b *bucket) key(name string) string { return path.Join(b.prefix, name) }

// watched ends what makes no progress for as long as patience: a server may stop in the middle of an object, and keep the connection.
type watched struct {
	context.Context
	cancel context.CancelCauseFunc
	timer  *time.Timer
	every  time.Duration
}

var errStalled = errors.New("the server does not go on")

func (b *bucket) watch(ctx context.Context) *watched {
	ctx, cancel := context.WithCancelCause(ctx)
	return &watched{ctx, cancel, time.AfterFunc(b.patience, func() { cancel(errStalled) }), b.patience}
}

// end gives the reason of an error.
func (w *watched) end(err error) error {
	w.timer.Stop()
	if err != nil && context.Cause(w) == errStalled {
		err = errStalled
	}
	w.cancel(nil)
	return err
}

// reader reports each read.
type reader struct {
	io.Reader
	on *watched
}

func (r reader) Read(b []byte) (int, error) {
	r.on.timer.Reset(r.on.every)
	return r.Reader.Read(b)
}

// progress is told of the bytes that an upload has sent. Reads of the source do not show them, because the library
// buffers the object.
type progress struct{ on *watched }

func (p progress) Read(sent []byte) (int, error) {
	p.on.timer.Reset(p.on.every)
	return len(sent), nil
}

// whileBusy repeats a request for as long as patience while the server asks its clients to slow down.
func (b *bucket) whileBusy(ctx context.Context, request func() error) error {
	for begun := time.Now(); ; {
		err := request()
		var answer minio.ErrorResponse
		busy := errors.As(err, &answer) &&
			(answer.StatusCode == http.StatusServiceUnavailable || answer.StatusCode == http.StatusTooManyRequests)
		if !busy || time.Since(begun) >= b.patience || !sleep(ctx, time.Second) {
			return err
		}
	}
}

// Put sends one request, which the server takes whole or not at all.
func (b *bucket) Put(ctx context.Context, name string, data []byte) error {
	return b.whileBusy(ctx, func() error {
		w := b.watch(ctx)
		_, err := b.cl.PutObject(w, b.name, b.key(name), bytes.NewReader(data), int64(len(data)),
			minio.PutObjectOptions{DisableMultipart: true, SendContentMd5: true, Progress: progress{w}})
		return w.end(err)
	})
}

// Get reads an object again where the connection breaks within it. Before that, requests are sent again anyway.
func (b *bucket) Get(ctx context.Context, name string, limit int64) (data []byte, err error) {
	for range triesMax {
		err = b.whileBusy(ctx, func() (err error) {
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
	err = b.whileBusy(ctx, func() (err error) {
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
