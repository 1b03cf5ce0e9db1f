package cell

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// Request tells a child process what to measure. It is the first line that the parent writes to the child.
type Request struct {
	Work string          `json:"work"` // a key in the works map passed to Serve
	Spec json.RawMessage `json:"spec"`
}

// Event is a message from a child process to its parent, written as one line of JSON.
type Event struct {
	Kind     string          `json:"kind"` // Ready, Progress, Done or Error
	Progress json.RawMessage `json:"progress,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"`
	Error    string          `json:"error,omitempty"`
	Code     string          `json:"code,omitempty"` // NoSpace, Broken, Silent, or "" for any other error
}

// The kinds of Event.
const (
	Ready    = "ready"
	Progress = "progress"
	Done     = "result"
	Error    = "error"
)

// The error codes of an Event: the disk is full (NoSpace), verification failed (Broken), or the system under test
// stopped responding (Silent).
const (
	NoSpace = "no_space"
	Broken  = "broken"
	Silent  = "silent"
)

var (
	// ErrVerify means that the data read back differs from the data written.
	ErrVerify = errors.New("data verification failed")
	// ErrSilent means that the system under test stopped responding, so the work could not be measured. It is not a
	// correctness violation.
	ErrSilent = errors.New("no answer")
)

// The parent process sends GoLine to start the measurement in a child that has reported Ready. The parent sends
// StopLine to gracefully end a measurement that would otherwise run indefinitely.
const (
	GoLine   = "go"
	StopLine = "stop"
)

// requestMax is the maximum length of a request line, in bytes. The largest requests carry a workload's samples.
const requestMax = 1 << 30

// Session is a child process's connection to its parent during one request.
type Session struct {
	out *json.Encoder
	run <-chan struct{} // capacity 1; the listen goroutine sends on it for each GoLine
	end <-chan struct{} // closed by the listen goroutine when StopLine arrives
}

// Stopped returns a channel that is closed when the parent asks the work to stop. The work should then return its
// result. If the parent exits instead, the work's context is cancelled.
func (s *Session) Stopped() <-chan struct{} { return s.end }

// Await tells the parent that the preparation or a round of work is done, and blocks until the parent sends GoLine.
func (s *Session) Await(ctx context.Context) error {
	if err := s.out.Encode(Event{Kind: Ready}); err != nil {
		return fmt.Errorf("send ready event: %w", err)
	}
	select {
	case <-s.run:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Report sends a progress event to the parent. It must be called from one goroutine at a time.
func (s *Session) Report(v any) error {
	raw, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode progress: %w", err)
	}
	return s.out.Encode(Event{Kind: Progress, Progress: raw})
}

// Work is a function that performs the measurement for one request in a child process. It must call Session.Await
// before the measurement starts. If the measurement has several rounds, it must call Await before each round.
type Work func(ctx context.Context, spec json.RawMessage, s *Session) (any, error)

// Serve reads one request from the input, runs it and writes events to the output. If the work fails, Serve sends the
// error to the parent and also returns it. Before Serve returns, it closes the input and waits for the goroutine that
// reads it. Closing the input must therefore unblock a pending read; see Stdin.
func Serve(ctx context.Context, in io.ReadCloser, out io.Writer, works map[string]Work) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	lines := bufio.NewReaderSize(in, 64<<10)
	req, err := readRequest(lines)
	if err != nil {
		in.Close()
		return err
	}
	run := make(chan struct{}, 1)
	end := make(chan struct{})
	read := make(chan struct{})
	go func() {
		defer close(read)
		listen(lines, run, end)
		cancel(errors.New("the parent process is gone"))
	}()
	enc := json.NewEncoder(out)
	err = runRequest(ctx, req, works, &Session{out: enc, run: run, end: end}, enc)
	in.Close()
	<-read
	return err
}

// listen forwards the parent's commands to the channels run and end. It returns when the parent closes the pipe or
// violates the protocol. The protocol requires that the first command is GoLine, and that no GoLine arrives while an
// earlier GoLine is pending.
func listen(lines *bufio.Reader, run chan<- struct{}, end chan<- struct{}) {
	for began := false; ; began = true {
		line, err := lines.ReadString('\n')
		switch {
		case err == nil && line == GoLine+"\n" && len(run) == 0:
			run <- struct{}{}
		case err == nil && line == StopLine+"\n" && began:
			close(end)
			_, _ = lines.ReadByte() // blocks until the parent closes the pipe
			return
		default:
			return
		}
	}
}

func readRequest(lines *bufio.Reader) (Request, error) {
	var req Request
	line, err := lines.ReadBytes('\n')
	if err != nil || len(line) > requestMax {
		return req, fmt.Errorf("read request: %w",
			errors.Join(err, errors.New("a parent process must send one line of JSON")))
	}
	if err := json.Unmarshal(line, &req); err != nil {
		return req, fmt.Errorf("read request: %w", err)
	}
	return req, nil
}

func runRequest(ctx context.Context, req Request, works map[string]Work, s *Session, enc *json.Encoder) error {
	work, ok := works[req.Work]
	err := fmt.Errorf("unknown work %q", req.Work) // a comparison recognizes this text in older commits too
	var result any
	if ok {
		result, err = work(ctx, req.Spec, s)
	}
	if err == nil {
		var raw json.RawMessage
		if raw, err = json.Marshal(result); err == nil {
			return enc.Encode(Event{Kind: Done, Result: raw})
		}
	}
	if cause := context.Cause(ctx); cause != nil && ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", cause, err)
	}
	event := Event{Kind: Error, Error: err.Error()}
	switch {
	case errors.Is(err, unix.ENOSPC):
		event.Code = NoSpace
	case errors.Is(err, ErrVerify) && ctx.Err() == nil:
		event.Code = Broken
	case errors.Is(err, ErrSilent) && ctx.Err() == nil:
		event.Code = Silent
	}
	return errors.Join(err, enc.Encode(event))
}

// Stdin returns the process's standard input as a reader whose Close unblocks a pending read.
func Stdin() (io.ReadCloser, error) {
	if err := unix.SetNonblock(0, true); err != nil {
		return nil, fmt.Errorf("prepare standard input: %w", err)
	}
	return os.NewFile(0, "stdin"), nil
}
