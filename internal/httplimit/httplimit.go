// Package httplimit creates HTTP servers that limit the size of each request, and the time in which it must arrive.
package httplimit

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
)

const (
	// HeaderBytesMax limits the request line and the headers together. A larger request gets the status 431.
	HeaderBytesMax = 64 << 10
	// BodyBytesMax limits the body, which holds at most the fields of a form. A larger body gets the status 413.
	BodyBytesMax = 64 << 10
	// ReadTimeout limits the time in which a request must arrive. It does not limit the handler.
	ReadTimeout = 10 * time.Second

	idleTimeout = 2 * time.Minute
)

// NewServer returns a server that calls h only for a request that has arrived completely and within the limits.
func NewServer(h http.Handler) *http.Server {
	limited := func(w http.ResponseWriter, r *http.Request) {
		if err := bufferBody(w, r); err != nil {
			refuse(w, err)
			return
		}
		h.ServeHTTP(w, r)
	}
	return &http.Server{
		Handler: http.HandlerFunc(limited), MaxHeaderBytes: HeaderBytesMax, ReadTimeout: ReadTimeout,
		IdleTimeout: idleTimeout,
	}
}

// bufferBody reads the body before the handler runs. Request.FormValue ignores a failed read, so a handler would
// otherwise carry out an operation without the fields in the body.
func bufferBody(w http.ResponseWriter, r *http.Request) error {
	if r.ContentLength == 0 {
		return nil
	}
	if r.ContentLength > BodyBytesMax {
		return &http.MaxBytesError{Limit: BodyBytesMax}
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, BodyBytesMax))
	if err == nil {
		r.Body = io.NopCloser(bytes.NewReader(body))
	}
	return err
}

func refuse(w http.ResponseWriter, err error) {
	w.Header().Set("Connection", "close") // The server then answers without waiting for the rest of the body.
	status := http.StatusBadRequest
	if tooLarge, ok := errors.AsType[*http.MaxBytesError](err); ok {
		status = http.StatusRequestEntityTooLarge
		err = fmt.Errorf("it exceeds the limit of %d bytes", tooLarge.Limit)
	}
	http.Error(w, "read the request's body: "+err.Error(), status)
}
