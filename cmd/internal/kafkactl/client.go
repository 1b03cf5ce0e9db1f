// Package kafkactl implements `dyno topic`, `group`, `user`, `acl` and `quota`. It uses only the Kafka protocol, so it
// works with any Kafka cluster. It does not parse flags or log in: the caller passes a connected client.
//
// # Invariants
//
//   - A command that takes several names tries every name, prints the results, and then returns all failures.
//   - Tables and JSON never contain a raw control character. Only Consume can write raw bytes, and never to a terminal.
//   - An error without an exit code means that the cluster failed or rejected a request.
//
// Read next: topics.go, groups.go, groups_resetoffsets.go, produce.go, consume.go, users.go, acls.go and quotas.go.
package kafkactl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
	"unicode/utf16"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/textfile"
)

// Client runs the commands against one cluster.
type Client struct {
	Kafka    *kgo.Client
	Out      io.Writer     // receives the results
	Terminal bool          // true if Out is a terminal
	JSON     bool          // print JSON instead of text
	DryRun   bool          // print the changes that a deletion or a reset would make, without making them
	Timeout  time.Duration // limit for the requests about one topic or group, and for the delivery of one record
}

func (c *Client) admin() *kadm.Client {
	admin := kadm.NewClient(c.Kafka)
	admin.SetTimeoutMillis(int32(min(c.Timeout.Milliseconds(), math.MaxInt32)))
	return admin
}

func usage(format string, args ...any) error { return exitcode.Errorf(exitcode.Usage, format, args...) }

// refusal returns the error of a response. The broker's message, if there is one, replaces the generic description.
func refusal(err error, message string) error {
	if code, ok := errors.AsType[*kerr.Error](err); ok && message != "" {
		return fmt.Errorf("%s: %s", code.Message, message)
	}
	return err
}

// failure adds the topic or group to an error, which may be nil.
func failure(kind, name string, err error) error {
	if errors.Is(err, context.DeadlineExceeded) {
		err = fmt.Errorf("no response within --timeout: %w", err)
	}
	if err != nil {
		return fmt.Errorf("%s %q: %w", kind, name, err)
	}
	return nil
}

// outcome is the result of changing one topic or group.
type outcome struct {
	Name   string `json:"name"`
	Result string `json:"result"`
	Error  string `json:"error,omitempty"`
}

// change applies a change to each named topic or group, and prints the outcomes. The callback returns a phrase that
// says what it did.
func (c *Client) change(ctx context.Context, kind string, names []string,
	apply func(ctx context.Context, name string) (string, error)) error {
	var outcomes []outcome
	var failures error
	for _, name := range names {
		ctx, cancel := context.WithTimeout(ctx, c.Timeout)
		result, err := apply(ctx, name)
		cancel()
		o := outcome{Name: name, Result: result}
		if err != nil {
			o.Result, o.Error = "failed", err.Error()
		}
		outcomes, failures = append(outcomes, o), errors.Join(failures, failure(kind, name, err))
	}
	return errors.Join(failures, c.print(outcomes, func(t *table) {
		t.row(strings.ToUpper(kind), "RESULT")
		for _, o := range outcomes {
			t.row(o.Name, o.Result)
		}
	}))
}

// print writes v as JSON if c.JSON is set. Otherwise it writes the table that the callback fills. A reader that
// closes the pipe early, such as head, is not an error.
func (c *Client) print(v any, fill func(*table)) (err error) {
	if c.JSON {
		err = writeJSON(c.Out, v)
	} else {
		var text bytes.Buffer
		t := &table{tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)}
		fill(t)
		_ = t.Flush() // writing to a buffer cannot fail
		_, err = text.WriteTo(c.Out)
	}
	if errors.Is(err, syscall.EPIPE) {
		return nil
	}
	return err
}

// writeJSON writes v as one line. It also escapes the characters that JSON permits but a terminal might interpret.
func writeJSON(w io.Writer, v any) error {
	var plain, escaped bytes.Buffer
	enc := json.NewEncoder(&plain)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return err
	}
	for _, r := range plain.String() {
		if r <= '~' || textfile.Printable(string(r)) == string(r) {
			escaped.WriteRune(r)
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			fmt.Fprintf(&escaped, `\u%04x`, unit)
		}
	}
	_, err := w.Write(escaped.Bytes())
	return err
}

// table aligns rows in columns. A row without cells separates two tables.
type table struct{ *tabwriter.Writer }

// row adds a row. An empty or unknown value appears as a dash. Text with control characters or unusual white space
// appears as a quoted string with escapes.
func (t *table) row(cells ...any) {
	texts := make([]string, len(cells))
	for i, cell := range cells {
		var text string
		switch v := cell.(type) {
		case *int64:
			if v != nil {
				text = fmt.Sprint(*v)
			}
		case []int32:
			text = strings.ReplaceAll(strings.Trim(fmt.Sprint(v), "[]"), " ", ",")
		default:
			text = fmt.Sprint(v)
		}
		if textfile.PrintableLine(text) != text {
			text = strconv.Quote(text)
		}
		texts[i] = cmp.Or(text, "-")
	}
	fmt.Fprintln(t, strings.Join(texts, "\t"))
}
