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
		Affinity map[string]struct {
			Terms []struct {
				LabelSelector struct {
					MatchLabels      map[string]string
					MatchExpressions []struct {
						Key, Operator string
						Values        []string
					}
				}
			} `json:"requiredDuringSchedulingIgnoredDuringExecution"`
		}
		InitContainers, Containers []struct {
			Name, Image string
			Env         []struct{ Name, Value string }
		}
	}
}

// selects evaluates a pod's rule of affinity as Kubernetes does.
func (m *manifest) selects(rule string, labels map[string]string) bool {
	for _, term := range m.Spec.Affinity[rule].Terms {
		all := term.LabelSelector.MatchLabels[labelJob] == labels[labelJob]
		for _, e := range term.LabelSelector.MatchExpressions {
			all = all && slices.Contains(e.Values, labels[e.Key]) == (e.Operator == "In")
		}
		if all {
			return true
		}
	}
	return false
}

// fakeAPI is an API server in memory.
type fakeAPI struct {
	pods    []manifest
	status  map[string]string // by a part of a pod's name; the default is runningStatus
	refused string            // a method that the account may not use
	busy    int               // the number of further requests that take effect, but end in a timeout
	said    []string
}

func (f *fakeAPI) RoundTrip(r *http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	switch {
	case r.Method == f.refused:
		http.Error(w, `{"message": "pods is forbidden"}`, http.StatusForbidden)
	case r.Method == http.MethodPost:
		var pod manifest
		if err := json.NewDecoder(r.Body).Decode(&pod); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(f.pods, func(p manifest) bool { return p.Metadata.Name == pod.Metadata.Name }) {
			w.WriteHeader(http.StatusConflict)
		} else if f.pods = append(f.pods, pod); f.busy > 0 {
			f.busy--
			w.WriteHeader(http.StatusGatewayTimeout)
		}
	case r.Method == http.MethodDelete:
		f.pods = nil
	case strings.HasSuffix(r.URL.Path, "/log"):
		fmt.Fprint(w, "panic: \x1b[2Jboom\n")
	default:
		f.list(w)
	}
	return w.Result(), nil
}

func (f *fakeAPI) list(w io.Writer) {
	var items []string
	for _, p := range f.pods {
		status := runningStatus
		for part, own := range f.status {
			if strings.Contains(p.Metadata.Name, part) {
				status = own
			}
		}
		items = append(items, fmt.Sprintf(`{"metadata": {"name": %q}, "spec": {"nodeName": "m%s"}, "status": %s}`,
			p.Metadata.Name, p.Metadata.Labels[labelNode], status))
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
	return &Deployment{cfg: cfg, job: job{"j", "lab", "j-1", "uid"}, template: template,
		warn: func(text string) { f.said = append(f.said, text) },
		api:  &api{&http.Client{Transport: f}, "http://api.invalid", "ns", func() ([]byte, error) { return nil, nil }}}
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
			for _, other := range f.pods {
				labels := other.Metadata.Labels
				twin := labels[labelNode] == p.Metadata.Labels[labelNode]
				if p.selects("podAffinity", labels) != twin || p.selects("podAntiAffinity", labels) == (twin || share) {
					t.Errorf("pod %s has the wrong affinity to %s", p.Metadata.Name, other.Metadata.Name)
				}
			}
			if p.selects("podAntiAffinity", map[string]string{labelJob: "j", labelRole: roleAgent}) == share ||
				p.selects("podAntiAffinity", map[string]string{labelJob: "j", labelRole: "dyno-coordinator"}) {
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

func TestTemplates(t *testing.T) {
	write := func(text string) string {
		path := filepath.Join(t.TempDir(), "pod.yaml")
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
		return path
	}
	const own = "# comment\n---\nkind: Pod\nmetadata: {labels: {team: x, dyno-load: other}}\nspec:\n  containers:\n" +
		"  - {name: proxy, image: envoy}\n  - {name: broker, env: [{name: ID, value: $(DYNO_NODE)}]}\n"
	f := new(fakeAPI)
	if _, err := f.deployment(t, Config{Template: write(own + "---\n"), Nodes: 2}).Start(t.Context()); err != nil {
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
		cfg := Config{A: "a", B: "b", Template: write(text)}
		if err := cfg.Prepare(); !errors.Is(err, process.ErrUsage) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}
