package kube

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"dyno/bench/internal/process"
)

const runningStatus = `{"podIP": "192.0.2.1", "containerStatuses": [
	{"name": "broker", "imageID": "example.com/dyno@sha256:1", "state": {"running": {}}}]}`

// manifest holds the fields of a created pod that the tests check.
type manifest struct {
	Metadata struct {
		Name            string
		Labels          map[string]string
		OwnerReferences []struct{ UID string }
	}
	Spec struct {
		ServiceAccountName           string
		AutomountServiceAccountToken *bool
		Affinity                     struct {
			PodAffinity, PodAntiAffinity podRule
			NodeAffinity                 struct {
				Required struct {
					NodeSelectorTerms []struct{ MatchExpressions, MatchFields requirements }
				} `json:"requiredDuringSchedulingIgnoredDuringExecution"`
			}
		}
		InitContainers, Containers []struct {
			Name, Image     string
			Env             []struct{ Name, Value string }
			SecurityContext object
			Resources       struct{ Requests, Limits map[string]string }
		}
	}
}

type requirements []struct {
	Key, Operator string
	Values        []string
}

func (all requirements) match(labels map[string]string) bool {
	for _, r := range all {
		if slices.Contains(r.Values, labels[r.Key]) != (r.Operator == "In") {
			return false
		}
	}
	return true
}

type podRule struct {
	Terms []struct {
		LabelSelector struct {
			MatchLabels      map[string]string
			MatchExpressions requirements
		}
	} `json:"requiredDuringSchedulingIgnoredDuringExecution"`
}

// selects evaluates a pod's rule of affinity as Kubernetes does.
func (r podRule) selects(labels map[string]string) bool {
	for _, term := range r.Terms {
		if s := term.LabelSelector; s.MatchLabels[labelJob] == labels[labelJob] && s.MatchExpressions.match(labels) {
			return true
		}
	}
	return false
}

// fakeAPI is an API server in memory.
type fakeAPI struct {
	pods      []manifest
	status    map[string]string // by a part of a pod's name; the default is runningStatus
	refused   string            // a method that the account may not use
	busy      int               // the number of further requests that take effect, but end in a timeout
	said      []string
	quota     int            // the number of pods that may exist, or 0
	resumed   bool           // whether the agents' Job runs
	scheduler *fakeScheduler // without a scheduler, node N runs on machine mN
}

func (f *fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch {
	case r.Method == f.refused:
		http.Error(w, `{"message": "pods is forbidden"}`, http.StatusForbidden)
	case r.Method == http.MethodPost && f.quota > 0 && len(f.pods) >= f.quota:
		http.Error(w, `{"message": "exceeded quota: team"}`, http.StatusForbidden)
	case r.Method == http.MethodPost:
		var pod manifest
		if err := json.NewDecoder(r.Body).Decode(&pod); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(f.pods, func(p manifest) bool { return p.Metadata.Name == pod.Metadata.Name }) {
			http.Error(w, `{"reason": "AlreadyExists"}`, http.StatusConflict)
		} else if f.pods = append(f.pods, pod); f.busy > 0 {
			f.busy--
			w.WriteHeader(http.StatusGatewayTimeout)
		}
	case r.Method == http.MethodDelete:
		f.pods = nil
	case strings.HasSuffix(r.URL.Path, "/log"):
		fmt.Fprint(w, "panic: \x1b[2Jboom\n")
	case r.Method == http.MethodPatch:
		f.resumed = true
	default:
		f.list(w, r.URL.Query().Get("labelSelector"))
	}
	return w.Result(), nil
}

func (f *fakeAPI) list(w io.Writer, selector string) {
	var items []string
	if f.resumed && !strings.HasSuffix(selector, roleBroker) {
		items = append(items, `{"metadata": {"name": "j-agent"}, "spec": {"hostname": "agent-0", "nodeName": "m0"},
			"status": `+runningStatus+`}`)
	}
	brokers := f.pods
	if strings.HasSuffix(selector, roleAgent) {
		brokers = nil
	}
	for _, p := range brokers {
		machine, status := "m"+p.Metadata.Labels[labelNode], runningStatus
		if f.scheduler != nil {
			machine, status = f.scheduler.schedule(p, f.pods)
		}
		for part, own := range f.status {
			if strings.Contains(p.Metadata.Name, part) {
				status = own
			}
		}
		items = append(items, fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"nodeName": %q}, "status": %s}`,
			p.Metadata.Name, machine, status))
	}
	fmt.Fprintf(w, `{"items": [%s]}`, strings.Join(items, ","))
}

func (f *fakeAPI) deployment(t *testing.T, cfg Config) *Deployment {
	cfg.A, cfg.B = "old", "new"
	err := cfg.Prepare()
	template, _ := readTemplate(cfg.Template)
	if err != nil {
		t.Fatal(err)
	}
	warn := func(text string) { f.said = append(f.said, text) }
	return &Deployment{cfg: cfg, job: job{name: "j", image: "lab", podName: "j-1", podUID: "uid"}, template: template,
		warn: warn, api: &api{client: &http.Client{Transport: f}, server: "http://api.invalid", namespace: "ns",
			token: func() ([]byte, error) { return nil, nil }, timeout: cfg.Timeout, warn: warn}}
}

func TestPlacement(t *testing.T) {
	for _, share := range []bool{false, true} {
		f := new(fakeAPI)
		d := f.deployment(t, Config{ShareMachines: share})
		first, _ := d.Start(t.Context())
		second, err := d.Start(t.Context())
		if b := second[1][2]; err != nil || len(f.pods) != 6 || first[1][2].Address == b.Address ||
			b.Address != "b3-2.j-brokers:9092" || b.Machine != "m3" || b.Digest != "sha256:1" {
			t.Fatalf("%d pods, brokers %v, error %v", len(f.pods), second, err)
		}
		for _, p := range f.pods {
			image := map[byte]string{'a': "old", 'b': "new"}[p.Metadata.Name[len("j-")]]
			if c := p.Spec.Containers; c[0].Image != image || p.Spec.InitContainers[0].Image != image ||
				c[1].Image != "lab" || p.Metadata.OwnerReferences[0].UID != "uid" {
				t.Errorf("wrong images or owner: %+v", p)
			}
			near, apart := p.Spec.Affinity.PodAffinity, p.Spec.Affinity.PodAntiAffinity
			for _, other := range f.pods {
				labels := other.Metadata.Labels
				twin := labels[labelNode] == p.Metadata.Labels[labelNode]
				if near.selects(labels) != twin || apart.selects(labels) == (twin || share) {
					t.Errorf("pod %s has the wrong affinity to %s", p.Metadata.Name, other.Metadata.Name)
				}
			}
			if apart.selects(map[string]string{labelJob: "j", labelRole: roleAgent}) == share ||
				apart.selects(map[string]string{labelJob: "j", labelRole: "dyno-coordinator"}) {
				t.Errorf("pod %s has the wrong affinity to the agents or the coordinator", p.Metadata.Name)
			}
		}
	}
}

func TestStartFails(t *testing.T) {
	const timeout = 5 * time.Minute
	state := func(s string) string { return `{"containerStatuses": [{"name": "broker", "state": ` + s + `}]}` }
	for want, c := range map[string]struct {
		status, refused string
		after           time.Duration
	}{
		"broker 2 of B (new) failed: container broker exited with code 2 (Error); its log ends with: panic": {
			status: state(`{"terminated": {"exitCode": 2, "reason": "Error"}}`)},
		"broker 2 of B (new) cannot start (InvalidImageName)": {
			status: state(`{"waiting": {"reason": "InvalidImageName"}}`)},
		"broker 2 of B (new) cannot start (ErrImagePull: not found)": {after: timeout,
			status: state(`{"waiting": {"reason": "ErrImagePull", "message": "not found"}}`)},
		"has no machine (0/2 nodes); the comparison needs 4 machines": {after: timeout,
			status: `{"conditions": [{"type": "PodScheduled", "status": "False", "message": "0/2 nodes"}]}`},
		"broker 2 of B (new) was ended by its machine (Evicted: low on disk)": {
			status: `{"phase": "Failed", "reason": "Evicted", "message": "low on disk"}`},
		"1Gi); raise the ephemeral-storage of a broker with --pod-template": {status: `{"phase": "Failed",
			"reason": "Evicted",
			"message": "Pod ephemeral local storage usage exceeds the total limit of containers 1Gi"}`},
		"pull secret with --kubernetes-account": {after: timeout,
			status: state(`{"waiting": {"reason": "ImagePullBackOff"}}`)},

		"broker 2 of B (new) is still starting":                 {status: `{}`, after: timeout},
		"failed to create the pod of broker 1 of B (new): pods": {status: `{}`, refused: http.MethodPost},
		"failed to delete the brokers' pods: pods is forbidden": {status: `{}`, refused: http.MethodGet},
	} {
		synctest.Test(t, func(t *testing.T) {
			f, began := &fakeAPI{status: map[string]string{"-b2-": c.status}, refused: c.refused}, time.Now()
			_, err := f.deployment(t, Config{}).Start(t.Context())
			took := time.Since(began)
			if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\x1b") ||
				took < c.after || took > c.after+time.Second {
				t.Errorf("got %v after %v, want %q after %v", err, took, want, c.after)
			}
			if warns := c.after > 0 && c.status != `{}`; warns != (len(f.said) == 1) {
				t.Errorf("%s: the warnings are %q", want, f.said)
			}
		})
	}
}

func TestStartOutlastsABusyServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeAPI{busy: 2}
		if _, err := f.deployment(t, Config{}).Start(t.Context()); err != nil || len(f.pods) != 6 {
			t.Errorf("%d pods: %v", len(f.pods), err)
		}
	})
}

func TestCheckNamesTheLostPod(t *testing.T) {
	f := new(fakeAPI)
	d := f.deployment(t, Config{Nodes: 1})
	if _, err := d.Start(t.Context()); err != nil || d.Check(t.Context()) != nil {
		t.Fatal(err, d.Check(t.Context()))
	}
	f.status = map[string]string{"-a1-": `{"conditions": [{"type": "DisruptionTarget", "status": "True",
		"reason": "EvictionByEvictionAPI"}]}`}
	if got := fmt.Sprint(d.Check(t.Context())); got != "broker 1 of A (old) was evicted (EvictionByEvictionAPI)" {
		t.Error(got)
	}
	f.pods = nil
	if got := fmt.Sprint(d.Check(t.Context())); !strings.Contains(got, "was deleted or evicted") {
		t.Error(got)
	}
}

func writeTemplate(t *testing.T, text string) string {
	path := filepath.Join(t.TempDir(), "pod.yaml")
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestTemplates(t *testing.T) {
	const own = "# comment\n---\nkind: Pod\nmetadata: {labels: {team: x, dyno-load: other}}\nspec:\n  containers:\n" +
		"  - {name: proxy, image: envoy}\n  - {name: broker, env: [{name: ID, value: $(DYNO_NODE)}]}\n"
	f := new(fakeAPI)
	path := writeTemplate(t, own+"---\n")
	if _, err := f.deployment(t, Config{Template: path, Nodes: 2}).Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	p := f.pods[0]
	if c, labels := p.Spec.Containers, p.Metadata.Labels; c[0].Image != "envoy" || c[1].Image != "new" ||
		!strings.HasSuffix(fmt.Sprint(c[1].Env),
			"{DYNO_PEERS 1@b1-1.j-brokers:9192,2@b2-1.j-brokers:9192} {DYNO_IP } {ID $(DYNO_NODE)}]") ||
		labels["team"] != "x" || labels[labelJob] != "j" {
		t.Errorf("the pod is %+v", p)
	}
	for text, want := range map[string]string{
		"":                         "one Pod",
		"kind: StatefulSet":        "one Pod",
		"kind: [Pod":               "[1:",
		own + "---\nkind: Service": "several documents",
		"kind: Pod":                "without the key image",
		"{kind: Pod, spec: {containers: [{name: a, image: b}]}}": "without the key image",
		"{kind: Pod, spec: {containers: [null]}}":                "a container is empty",
		"{kind: Pod, spec: {containers: [{name: a, env: b}]}}":   "env is not a list",
		"{kind: Pod, spec: {containers: a}}":                     "invalid spec",
	} {
		cfg := Config{A: "a", B: "b", Template: writeTemplate(t, text)}
		if err := cfg.Prepare(); !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
