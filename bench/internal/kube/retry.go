package kube

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"dyno/internal/proc"
	"dyno/internal/textfile"
)

const (
	backoffMin, backoffMax = 500 * time.Millisecond, 10 * time.Second
	// retryTimeoutMin is how long a request is retried even if Config.Timeout is shorter.
	retryTimeoutMin = time.Minute

	reasonAlreadyExists = "AlreadyExists"
)

// statusError is a response that reports a failure.
type statusError struct {
	code            int
	reason, message string // from the Status of Kubernetes; a proxy sends neither
	retryAfter      time.Duration
}

func newStatusError(resp *http.Response, body []byte) *statusError {
	var status struct{ Reason, Message string }
	_ = json.Unmarshal(body, &status)                                       // any other body is described by its code
	seconds, _ := strconv.ParseUint(resp.Header.Get("Retry-After"), 10, 16) // the header is optional
	return &statusError{code: resp.StatusCode, reason: status.Reason, message: textfile.PrintableLine(status.Message),
		retryAfter: time.Duration(seconds) * time.Second}
}

func (e *statusError) Error() string {
	return fmt.Sprintf("%s (HTTP %d)", cmp.Or(e.message, http.StatusText(e.code)), e.code)
}

// retryable reports whether the same request can succeed later.
func (e *statusError) retryable() bool {
	switch e.code {
	case http.StatusRequestTimeout, http.StatusTooManyRequests:
		return true
	case http.StatusConflict: // another client has updated the object, or the namespace's quota, at the same time
		return e.reason != reasonAlreadyExists
	case http.StatusForbidden: // a quota counts deleted pods until its controller catches up
		return strings.Contains(e.message, "exceeded quota") || strings.Contains(e.message, "status unknown for quota")
	}
	return e.code >= http.StatusInternalServerError
}

// retry repeats a request until it succeeds, is refused permanently, or has failed for a.timeout. It reports the first
// failure at once. The operation completes the words "failed to".
func (a *api) retry(ctx context.Context, operation string, request func() error) error {
	deadline := time.Now().Add(a.timeout)
	for backoff := backoffMin; ; backoff = min(2*backoff, backoffMax) {
		err := request()
		if err == nil || ctx.Err() != nil {
			return err
		}
		pause := backoff
		if status, ok := errors.AsType[*statusError](err); ok {
			if !status.retryable() {
				return err
			}
			pause = max(pause, status.retryAfter)
		}
		left := time.Until(deadline)
		if left <= 0 {
			return fmt.Errorf("the API server has failed for %v (--agents-timeout): %w", a.timeout, err)
		}
		if backoff == backoffMin {
			a.warn(fmt.Sprintf("failed to %s, retrying: %v", operation, err))
		}
		if ended := proc.Sleep(ctx, min(pause, left)); ended != nil {
			return fmt.Errorf("%w after: %w", ended, err)
		}
	}
}
