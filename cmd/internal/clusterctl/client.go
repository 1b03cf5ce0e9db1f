package clusterctl

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"dyno/cmd/internal/exitcode"
	"dyno/internal/dialer"
)

// notFoundBody is the response of net/http for an unknown path.
const notFoundBody = "404 page not found"

// Client sends the `dyno cluster` commands to the admin address of one node.
type Client struct {
	Admin      string    // host:port
	Out        io.Writer // receives the results
	Progress   io.Writer // receives progress messages
	Terminal   bool      // true if Progress is a terminal, on which a line can be overwritten
	JSON       bool      // print JSON instead of text
	Partitions bool      // Status lists all partitions
	FewerRacks bool      // allow a rebalance plan that leaves partitions on fewer racks or sites

	TLS            *tls.Config // nil selects plain HTTP
	User, Password string      // sent only if TLS is set
}

// Request sends one request and returns the response body. If the status is not 200, the body becomes the error text.
func (c *Client) Request(ctx context.Context, method, path string, query url.Values) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+c.Admin+path+"?"+query.Encode(), nil)
	if err != nil {
		return nil, exitcode.Errorf(exitcode.Usage, "--admin %q: want host:port", c.Admin)
	}
	req.Close = true // leave no idle connection and no goroutine behind
	client, login := c.connect(&http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: dialer.From(ctx)})
	resp, err := client.Do(req)
	if err != nil {
		err = cmp.Or(login.refused, fmt.Errorf("failed to send request to %s: %w", c.Admin, err))
		return nil, exitcode.Wrap(exitcode.Unavailable, err)
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	switch text := strings.TrimSpace(string(b)); {
	case err != nil || resp.StatusCode == http.StatusOK:
	case text == notFoundBody:
		err = fmt.Errorf("%s does not serve %s: either it is not a dyno admin address, "+
			"or the node runs an older dyno and must be restarted with this version", c.Admin, path)
	default:
		err = fmt.Errorf("%s", text)
	}
	return b, exitcode.Wrap(exitcode.Unavailable, cmp.Or(login.refused, err))
}

// post sends a request and discards the response body.
func (c *Client) post(ctx context.Context, path string, query url.Values) error {
	_, err := c.Request(ctx, http.MethodPost, path, query)
	return err
}

// relay sends a request and copies the response body to Out.
func (c *Client) relay(ctx context.Context, method, path string, query url.Values) error {
	b, err := c.Request(ctx, method, path, query)
	if err == nil {
		_, err = c.Out.Write(b)
	}
	return err
}

func (c *Client) printf(format string, args ...any) error {
	_, err := fmt.Fprintf(c.Out, format, args...)
	return err
}

// fetch sends a request and decodes the JSON response.
func fetch[T any](ctx context.Context, c *Client, method, path string, query url.Values) (*T, error) {
	b, err := c.Request(ctx, method, path, query)
	if err != nil {
		return nil, err
	}
	v := new(T)
	if err := json.Unmarshal(b, v); err != nil {
		return nil, exitcode.Errorf(exitcode.Unavailable, "failed to decode the response of %s: %w", c.Admin, err)
	}
	return v, nil
}

// show sends a request and prints the response with the format callback. If c.JSON is set, it prints the raw JSON
// instead.
func show[T any](ctx context.Context, c *Client, method, path string, q url.Values,
	format func(io.Writer, *T) error) error {
	if c.JSON {
		return c.relay(ctx, method, path, q)
	}
	v, err := fetch[T](ctx, c, method, path, q)
	if err != nil {
		return err
	}
	return format(c.Out, v)
}
