package kube

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"dyno/internal/proc"
	"dyno/internal/textfile"
)

const (
	// accountDir holds the credentials of a pod's service account.
	accountDir     = "/var/run/secrets/kubernetes.io/serviceaccount/"
	requestTimeout = 30 * time.Second
	retryTimeout   = time.Minute
	// responseBytesMax limits a response of the API server or of a probe.
	responseBytesMax = 64 << 20
)

// api is a client of the Kubernetes API for one namespace.
type api struct {
	client            *http.Client
	server, namespace string
	token             func() ([]byte, error) // Kubernetes rotates the token
}

// ownAPI returns the client for the pod in which this process runs.
func ownAPI() (*api, error) {
	ca, caErr := os.ReadFile(accountDir + "ca.crt")
	namespace, err := os.ReadFile(accountDir + "namespace")
	if err = cmp.Or(caErr, err); err != nil {
		return nil, fmt.Errorf("the pod has no service account: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &api{client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		server:    "https://" + net.JoinHostPort(os.Getenv(envServer), os.Getenv(envServerPort)),
		namespace: string(namespace), token: func() ([]byte, error) { return os.ReadFile(accountDir + "token") }}, nil
}

// refusal is a response of the API server that a retry would not change, such as a missing right.
type refusal struct {
	error
	code int
}

// change repeats a request that changes an object, until it succeeds, is refused, or has failed for retryTimeout.
func (a *api) change(ctx context.Context, method, path string, body []byte) error {
	for began, first := time.Now(), true; ; first = false {
		_, err := a.call(ctx, method, path, body)
		r, refused := errors.AsType[refusal](err)
		if !first && r.code == http.StatusConflict { // an earlier attempt has created the object
			return nil
		}
		if err == nil || refused || time.Since(began) > retryTimeout || proc.Sleep(ctx, time.Second) != nil {
			return err
		}
	}
}

func (a *api) call(ctx context.Context, method, path string, body []byte) ([]byte, error) {
	token, err := a.token()
	if err != nil {
		return nil, err
	}
	header := http.Header{"Authorization": {"Bearer " + string(token)}, "Content-Type": {"application/json"}}
	if method == http.MethodPatch {
		header.Set("Content-Type", "application/merge-patch+json")
	}
	return send(ctx, a.client, method, a.server+path, header, body)
}

// send performs one request. Its error contains the message of a Kubernetes Status, if the response has one.
func send(ctx context.Context, c *http.Client, method, url string, header http.Header, body []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header = header
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, responseBytesMax))
	if err != nil || resp.StatusCode < http.StatusMultipleChoices {
		return text, err
	}
	var status struct{ Message string }
	_ = json.Unmarshal(text, &status) // any other response is described by its code
	err = errors.New(textfile.PrintableLine(cmp.Or(status.Message, resp.Status)))
	if resp.StatusCode < http.StatusInternalServerError && resp.StatusCode != http.StatusTooManyRequests {
		return nil, refusal{err, resp.StatusCode}
	}
	return nil, err
}

func (a *api) podsPath() string { return "/api/v1/namespaces/" + a.namespace + "/pods" }

func (a *api) createPod(ctx context.Context, pod []byte) error {
	return a.change(ctx, http.MethodPost, a.podsPath()+"?fieldValidation=Strict", pod)
}

func (a *api) listPods(ctx context.Context, selector string) ([]pod, error) {
	var list struct{ Items []pod }
	text, err := a.call(ctx, http.MethodGet, a.podsPath()+"?labelSelector="+url.QueryEscape(selector), nil)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	return list.Items, err
}

// deletePods allows no time for a clean shutdown. A grace period of 0 would remove a pod before its processes end.
func (a *api) deletePods(ctx context.Context, selector string) error {
	return a.change(ctx, http.MethodDelete,
		a.podsPath()+"?gracePeriodSeconds=1&labelSelector="+url.QueryEscape(selector), nil)
}

// lastLines returns the end of a container's log as one line.
func (a *api) lastLines(ctx context.Context, pod, container string) string {
	text, err := a.call(ctx, http.MethodGet,
		a.podsPath()+"/"+pod+"/log?tailLines=5&limitBytes=2000&container="+url.QueryEscape(container), nil)
	if err != nil {
		return "its log is not available: " + err.Error()
	} else if text = bytes.TrimSpace(text); len(text) == 0 {
		return "its log is empty"
	}
	return "its log ends with: " + textfile.PrintableLine(string(text))
}

func (a *api) resumeJob(ctx context.Context, name string) error {
	return a.change(ctx, http.MethodPatch, "/apis/batch/v1/namespaces/"+a.namespace+"/jobs/"+name,
		[]byte(`{"spec": {"suspend": false}}`))
}
