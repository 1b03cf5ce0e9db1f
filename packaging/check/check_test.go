// Package check validates the Kubernetes manifest and the Prometheus rules with those projects' own types and parsers.
// It is a separate module so that dyno does not depend on them.
package check

import (
	"bytes"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	policyv1 "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

func read(t *testing.T, name string) []byte {
	t.Helper()
	b, err := os.ReadFile("../../" + name)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// TestKubernetes checks that the manifest has no unknown keys, and that its selectors, probes and limits are
// consistent.
func TestKubernetes(t *testing.T) {
	var (
		service corev1.Service
		config  corev1.ConfigMap
		network networkingv1.NetworkPolicy
		budget  policyv1.PodDisruptionBudget
		set     appsv1.StatefulSet
	)
	kinds := map[string]any{"Service": &service, "ConfigMap": &config, "NetworkPolicy": &network,
		"PodDisruptionBudget": &budget, "StatefulSet": &set}
	for _, doc := range bytes.Split(read(t, "packaging/kubernetes/dyno.yaml"), []byte("\n---\n")) {
		var head struct{ Kind string }
		if err := yaml.Unmarshal(doc, &head); err != nil {
			t.Fatal(err)
		}
		into := kinds[head.Kind]
		if into == nil {
			t.Fatalf("kind %q is unknown or appears twice", head.Kind)
		}
		if err := yaml.UnmarshalStrict(doc, into); err != nil {
			t.Errorf("%s: %v", head.Kind, err)
		}
		delete(kinds, head.Kind)
	}
	pod := set.Spec.Template
	labels := pod.Labels["app"]
	for what, got := range map[string]string{
		"service": service.Spec.Selector["app"], "budget": budget.Spec.Selector.MatchLabels["app"],
		"network policy": network.Spec.PodSelector.MatchLabels["app"], "set": set.Spec.Selector.MatchLabels["app"],
	} {
		if got != labels || got == "" {
			t.Errorf("the %s selects %q, but the pods are labelled %q", what, got, labels)
		}
	}
	if mode := pod.Labels["istio.io/dataplane-mode"]; mode != "none" {
		t.Errorf("the pods' Istio mode is %q, but the network policy blocks the port of an ambient mesh", mode)
	}
	if !service.Spec.PublishNotReadyAddresses || set.Spec.PodManagementPolicy != appsv1.ParallelPodManagement ||
		set.Spec.ServiceName != service.Name {
		t.Error("a cold start would deadlock: pods must start in parallel and resolve each other before they are ready")
	}
	unit := regexp.MustCompile(`(?m)^TimeoutStopSec=(\d+)$`).FindSubmatch(read(t, "packaging/dyno.service"))
	if limit, err := strconv.ParseInt(string(unit[1]), 10, 64); err != nil ||
		*pod.Spec.TerminationGracePeriodSeconds <= limit {
		t.Errorf("the grace period is %d s, but a broker may need %d s to stop: %v",
			*pod.Spec.TerminationGracePeriodSeconds, limit, err)
	}
	for what, probe := range map[string]*corev1.Probe{"/healthz": pod.Spec.Containers[0].LivenessProbe,
		"/readyz": pod.Spec.Containers[0].ReadinessProbe} {
		if probe == nil || probe.HTTPGet == nil || probe.HTTPGet.Path != what {
			t.Errorf("no probe for %s: %+v", what, probe)
		}
	}
	if most := budget.Spec.MaxUnavailable; most == nil || 2*most.IntValue() >= int(*set.Spec.Replicas) {
		t.Errorf("%v of %d brokers may be unavailable at once, want a minority", most, *set.Spec.Replicas)
	}
	if config.Data["node.yaml"] == "" {
		t.Error("the ConfigMap has no node.yaml")
	}
	if image := pod.Spec.Containers[0].Image; !strings.Contains(image, ":") {
		t.Errorf("the image %q has no tag, so Kubernetes would pull it at every start", image)
	}
	checkAddresses(t, &pod.Spec.Containers[0])
	checkClusterID(t, pod.Spec.Containers[0].Env)
}

// checkClusterID checks that each namespace gets its own cluster id. Kubernetes expands only earlier variables.
func checkClusterID(t *testing.T, env []corev1.EnvVar) {
	namespace := slices.IndexFunc(env, func(v corev1.EnvVar) bool { return v.Name == "NAMESPACE" })
	if namespace < 0 || !slices.ContainsFunc(env[namespace:], func(v corev1.EnvVar) bool {
		return v.Name == "CLUSTER_ID" && strings.Contains(v.Value, "$(NAMESPACE)")
	}) {
		t.Errorf("CLUSTER_ID must follow NAMESPACE and contain it: %v", env)
	}
}

// checkAddresses runs the container's script with a dyno that prints its arguments.
func checkAddresses(t *testing.T, c *corev1.Container) {
	dir := t.TempDir()
	if err := os.Symlink("/bin/echo", filepath.Join(dir, "dyno")); err != nil {
		t.Fatal(err)
	}
	for ip, want := range map[string]string{"10.0.0.7": "--raft 10.0.0.7:9192", "fd00::7": "--raft [fd00::7]:9192"} {
		cmd := exec.Command(c.Command[0], slices.Concat(c.Command[1:], c.Args)...)
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "HOSTNAME=dyno-1", "POD_IP=" + ip}
		if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
			t.Errorf("a pod with the address %s: %v: %s, want %q", ip, err, out, want)
		}
	}
}

// TestDockerfile checks that the image has CA certificates, and that BuildKit can choose the architecture.
func TestDockerfile(t *testing.T) {
	file := string(read(t, "packaging/kubernetes/Dockerfile"))
	if !strings.Contains(file, "\nARG TARGETARCH\n") || !strings.Contains(file, " ca-certificates ") {
		t.Error("want ARG TARGETARCH without a default value, and the package ca-certificates")
	}
}

// TestAlerts checks that Prometheus accepts the rules, that dyno exports every metric they use, and that the runbook
// covers every alert.
func TestAlerts(t *testing.T) {
	groups, errs := rulefmt.Parse(read(t, "packaging/prometheus/dyno.rules.yaml"), false, model.UTF8Validation,
		parser.NewParser(parser.Options{}), slog.New(slog.DiscardHandler))
	if len(errs) > 0 {
		t.Fatal(errs)
	}
	files, _ := filepath.Glob("../../engine/internal/adminhttp/metrics*.go") // the pattern is valid
	known := ""
	for _, name := range files {
		known += string(read(t, strings.TrimPrefix(name, "../../")))
	}
	runbook := string(read(t, "docs/runbook.md"))
	for _, rule := range groups.Groups[0].Rules {
		for _, name := range regexp.MustCompile(`dyno_\w+`).FindAllString(rule.Expr, -1) {
			if !strings.Contains(known, `"`+name+`"`) {
				t.Errorf("%s: dyno has no metric %s", rule.Alert, name)
			}
		}
		if !strings.Contains(runbook, "`"+rule.Alert+"`") {
			t.Errorf("docs/runbook.md has no entry for %s", rule.Alert)
		}
	}
}
