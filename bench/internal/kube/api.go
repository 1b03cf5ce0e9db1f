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

	"dyno/internal/textfile"
)

const (
	// accountDir holds the credentials of a pod's service account.
	accountDir     = "/var/run/secrets/kubernetes.io/serviceaccount/"
	requestTimeout = 30 * time.Second
	// logTimeout limits the retries for a log, which only adds detail to an error.
	logTimeout = 20 * time.Second
	// responseBytesMax limits a response of the API server or of a probe.
	responseBytesMax = 64 << 20
)

// api is a client of the Kubernetes API for one namespace.
type api struct {
	client            *http.Client
	server, namespace string
	token             func() ([]byte, error) // Kubernetes rotates the token
	timeout           time.Duration          // limits the retries of one request
	warn              func(string)
}

// ownAPI returns the client for the pod in which this process runs.
func ownAPI(timeout time.Duration, warn func(string)) (*api, error) {
	ca, caErr := os.ReadFile(accountDir + "ca.crt")
	namespace, err := os.ReadFile(accountDir + "namespace")
	if err = cmp.Or(caErr, err); err != nil {
		return nil, fmt.Errorf("the pod has no service account: %w", err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &api{client: &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}},
		server:    "https://" + net.JoinHostPort(os.Getenv(envServer), os.Getenv(envServerPort)),
		namespace: string(namespace), token: func() ([]byte, error) { return os.ReadFile(accountDir + "token") },
		timeout: max(timeout, retryTimeoutMin), warn: warn}, nil
}

// change performs an idempotent request, with retries.
func (a *api) change(ctx context.Context, operation, method, path string, body []byte) error {
	return a.retry(ctx, operation, func() error {
		_, err := a.call(ctx, method, path, body)
		return err
	})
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

// send performs one request. If the response reports a failure, the error is a *statusError.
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
	return nil, newStatusError(resp, text)
}

func (a *api) podsPath() string { return "/api/v1/namespaces/" + a.namespace + "/pods" }

// createPod creates a pod exactly once, although an attempt that has failed may have taken effect.
func (a *api) createPod(ctx context.Context, name string, manifest []byte) error {
	attempts := 0
	return a.retry(ctx, "create pod "+name, func() error {
		attempts++
		_, err := a.call(ctx, http.MethodPost, a.podsPath()+"?fieldValidation=Strict", manifest)
		status, answered := errors.AsType[*statusError](err)
		switch {
		case !answered || attempts == 1:
		case status.reason == reasonAlreadyExists:
			return nil
		case status.code == http.StatusForbidden: // a full quota refuses a pod before its name is checked
			pods, listErr := a.listOnce(ctx, "fieldSelector="+url.QueryEscape("metadata.name="+name))
			if listErr == nil && named(pods, name) != nil {
				return nil
			}
		}
		return err
	})
}

func (a *api) listPods(ctx context.Context, selector string) (pods []pod, err error) {
	err = a.retry(ctx, "list pods", func() (err error) {
		pods, err = a.listOnce(ctx, "labelSelector="+url.QueryEscape(selector))
		return err
	})
	return pods, err
}

func (a *api) listOnce(ctx context.Context, query string) ([]pod, error) {
	var list struct{ Items []pod }
	text, err := a.call(ctx, http.MethodGet, a.podsPath()+"?"+query, nil)
	if err == nil {
		err = json.Unmarshal(text, &list)
	}
	return list.Items, err
}

// deletePods allows no time for a clean shutdown. A grace period of 0 would remove a pod before its processes end.
func (a *api) deletePods(ctx context.Context, selector string) error {
	return a.change(ctx, "delete pods", http.MethodDelete,
		a.podsPath()+"?gracePeriodSeconds=1&labelSelector="+url.QueryEscape(selector), nil)
}

// lastLines returns the end of a container's log as one line.
func (a *api) lastLines(ctx context.Context, pod, container string) string {
	ctx, cancel := context.WithTimeout(ctx, logTimeout)
	defer cancel()
	path := a.podsPath() + "/" + pod + "/log?tailLines=5&limitBytes=2000&container=" + url.QueryEscape(container)
	var text []byte
	err := a.retry(ctx, "read the log of pod "+pod, func() (err error) {
		text, err = a.call(ctx, http.MethodGet, path, nil)
		return err
	})
	if err != nil {
		return "its log is not available: " + err.Error()
	} else if text = bytes.TrimSpace(text); len(text) == 0 {
		return "its log is empty"
	}
	return "its log ends with: " + textfile.PrintableLine(string(text))
}

func (a *api) resumeJob(ctx context.Context, name string) error {
	return a.change(ctx, "resume Job "+name, http.MethodPatch, "/apis/batch/v1/namespaces/"+a.namespace+"/jobs/"+name,
		[]byte(`{"spec": {"suspend": false}}`))
}
