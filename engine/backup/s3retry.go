package backup

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"dyno/internal/sleep"
)

const (
	// attemptsMax is how many times the S3 library tries a request before it returns the error. The attempts take about
	// two seconds in total.
	attemptsMax = 5
	// retryPauseMax limits the pause between two calls of the library, which starts at retryInterval and doubles.
	retryPauseMax = 2 * time.Second
	// firstAnswerTimeout replaces bucket.timeout until the server has answered once, so that a mistyped endpoint is
	// reported quickly.
	firstAnswerTimeout = 8 * time.Second
)

// errNoRoute replaces the library's guess that a bucket or an object is missing, if the response is not an S3 error.
// Some gateways answer in this way while the server behind them restarts.
var errNoRoute = errors.New("404 Not Found, without an S3 error code")

// errGaveUp means that a transient failure has outlasted the retries. The error says nothing about the object.
var errGaveUp = errors.New("gave up")

// retry repeats a request until it succeeds, fails permanently, or has been failing for bucket.timeout. The request
// returns how many bytes or names it has received. An attempt that gets further than all earlier attempts restarts the
// timeout.
func (b *bucket) retry(ctx context.Context, request func(*watchdog) (received int, err error)) error {
	var failingSince time.Time
	begun, furthest := time.Now(), -1
	for pause := retryInterval; ; pause = min(2*pause, retryPauseMax) {
		w := b.watch(ctx)
		received, err := request(w)
		err = w.end(err)
		answer, _ := errors.AsType[minio.ErrorResponse](err)
		if answer.StatusCode == http.StatusNotFound && answer.XMLName.Local == "" {
			answer, err = minio.ErrorResponse{}, errNoRoute
		}
		if err == nil || received > 0 || answer.StatusCode != 0 {
			b.answered.Store(true)
		}
		if received > furthest {
			furthest, failingSince = received, time.Now()
		}
		switch {
		case answer.Code == minio.NoSuchBucket:
			return usage("there is no bucket %s at %s: create it first", b.name, b.cl.EndpointURL().Host)
		case err == nil || isPermanent(err):
			return err
		case !b.answered.Load() && time.Since(begun) >= min(b.timeout, firstAnswerTimeout):
			return fmt.Errorf("no S3 server answers at %s: %w", b.cl.EndpointURL().Host, err)
		case time.Since(failingSince) >= b.timeout:
			return fmt.Errorf("%w after %v: %w", errGaveUp, time.Since(begun).Round(time.Second), err)
		case !sleep.For(ctx, pause):
			return err
		}
	}
}

// transientCodes are the S3 errors that blame the client, although the same request can succeed later: throttling, a
// conflict with another request, and an upload that was delayed or damaged on its way.
var transientCodes = []string{
	"SlowDown", "Throttling", "ThrottlingException", "RequestLimitExceeded", "RequestThrottled",
	"OperationAborted", "ConditionalRequestConflict",
	"RequestTimeout", "IncompleteBody", "BadDigest", "XAmzContentSHA256Mismatch",
}

// statusClientClosed is nginx's status for a request whose connection has broken.
const statusClientClosed = 499

// isPermanent reports whether a failure is known to recur. Servers, gateways and networks fail in too many ways to list
// the transient failures instead.
func isPermanent(err error) bool {
	if answer, ok := errors.AsType[minio.ErrorResponse](err); ok {
		switch answer.StatusCode {
		case http.StatusRequestTimeout, http.StatusTooManyRequests, statusClientClosed:
			return false
		case http.StatusNotImplemented:
			return true
		}
		return answer.StatusCode >= http.StatusMultipleChoices && answer.StatusCode < http.StatusInternalServerError &&
			!slices.Contains(transientCodes, answer.Code)
	}
	_, untrusted := errors.AsType[*tls.CertificateVerificationError](err)
	return untrusted || errors.Is(err, http.ErrSchemeMismatch)
}
