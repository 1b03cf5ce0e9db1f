package kube

import (
	"maps"
	"slices"
	"testing"
)

// firstPod starts a deployment with a template that has the given spec, and returns the manifest of a broker.
func firstPod(t *testing.T, account, spec string) manifest {
	f := new(fakeAPI)
	d := f.deployment(t, Config{Template: writeTemplate(t, "{kind: Pod, spec: {"+spec+"}}")})
	d.job.account = account
	if _, err := d.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	return f.pods[0]
}

func TestBrokersGetTheAccountWithoutItsToken(t *testing.T) {
	for want, own := range map[string]string{"puller": "", "own": "serviceAccountName: own, "} {
		spec := firstPod(t, "puller", own+"containers: [{name: broker}]").Spec
		if spec.ServiceAccountName != want || *spec.AutomountServiceAccountToken {
			t.Errorf("want the account %s without its token: %+v", want, spec)
		}
	}
}

func TestBrokersLeaveTheMesh(t *testing.T) {
	labels := firstPod(t, "", "containers: [{name: broker}]").Metadata.Labels
	if labels["sidecar.istio.io/inject"] != "false" || labels["istio.io/dataplane-mode"] != "none" {
		t.Errorf("the labels are %v", labels)
	}
}

func TestProbeFollowsTheBroker(t *testing.T) {
	for _, settings := range []string{
		"resources: {requests: {cpu: 500m}}",
		"resources: {limits: {memory: 4Gi}}",
		"resources: {limits: {cpu: 2000m, memory: 4Gi, ephemeral-storage: 9Gi}}",
		"securityContext: {runAsNonRoot: true, seccompProfile: {type: RuntimeDefault}}",
		"securityContext: {runAsUser: 7, runAsGroup: 8, privileged: true}",
	} {
		containers := firstPod(t, "", "containers: [{name: broker, "+settings+"}]").Spec.Containers
		broker, probe := containers[0], containers[1]
		limited := slices.Sorted(maps.Keys(probe.Resources.Limits))
		if !slices.Equal(limited, slices.Sorted(maps.Keys(broker.Resources.Limits))) {
			t.Errorf("%s: the probe has limits for %v", settings, limited)
		}
		for resource, limit := range probe.Resources.Limits {
			if probe.Resources.Requests[resource] != limit {
				t.Errorf("%s: the probe makes the pod Burstable: %v", settings, probe.Resources)
			}
		}
		for _, key := range []string{"runAsUser", "runAsGroup", "runAsNonRoot", "seccompProfile"} {
			if got := probe.SecurityContext[key]; !slices.Equal(got, broker.SecurityContext[key]) {
				t.Errorf("%s: the probe has %s: %s", settings, key, got)
			}
		}
		if probe.SecurityContext["privileged"] != nil {
			t.Errorf("%s: the probe is privileged", settings)
		}
	}
}
