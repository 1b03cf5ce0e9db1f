package fleet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/goccy/go-yaml"
)

type variable struct{ Name, Value string }

// jobPod holds the fields of a Job's pod that follow the user's settings.
type jobPod struct {
	Metadata struct{ Labels map[string]string }
	Spec     struct {
		ServiceAccountName, PriorityClassName string
		AutomountServiceAccountToken          *bool
		ImagePullSecrets, Tolerations         []map[string]string
		NodeSelector, SecurityContext         fields
		Containers                            []struct {
			Env       []variable
			Resources struct{ Requests, Limits fields }
		}
	}
}

// podsOf returns the pods of the coordinator and of the agents in a comparison of images.
func podsOf(t *testing.T, j Job) [2]jobPod {
	j.Command, j.DeploysBrokers = "compare", true
	text, _, err := j.Render()
	if err != nil {
		t.Fatal(err)
	}
	var pods []jobPod
	for doc := range bytes.SplitSeq(text, []byte("\n---\n")) {
		var o struct{ Spec struct{ Template *jobPod } }
		if err := json.Unmarshal(must(yaml.YAMLToJSON(doc)), &o); err != nil {
			t.Fatalf("%v\n%s", err, doc)
		}
		if o.Spec.Template != nil {
			pods = append(pods, *o.Spec.Template)
		}
	}
	return [2]jobPod(pods)
}

func TestAllPodsGetTheAccount(t *testing.T) {
	// Unless the user names an account, the agents and the brokers keep the pull secrets of the default account.
	for account, ofCoordinator := range map[string]string{"puller": "puller", "": "no"} {
		j := testJob()
		j.Account = account
		pods := podsOf(t, j)
		coordinator, agent := pods[0].Spec, pods[1].Spec
		if coordinator.ServiceAccountName != ofCoordinator || agent.ServiceAccountName != account ||
			!slices.Contains(coordinator.Containers[0].Env, variable{"DYNO_JOB_ACCOUNT", account}) {
			t.Fatalf("the account %q does not reach all pods: %+v", account, pods)
		}
		if !*coordinator.AutomountServiceAccountToken || *agent.AutomountServiceAccountToken {
			t.Error("only the coordinator must get the account's token")
		}
	}
}

func TestAllPodsFollowTheTemplate(t *testing.T) {
	j := testJob()
	j.Limits = map[string]string{"cpu": "2", "memory": "1Gi"}
	j.PodTemplate = writeFile(t, filepath.Join(t.TempDir(), "pod.yaml"), `
kind: Pod
spec:
  imagePullSecrets:
    - name: registry
  priorityClassName: "no"
  tolerations: [{key: "a: #b"}]
  nodeSelector: {pool: brokers}
  securityContext: {runAsNonRoot: true, runAsGroup: 5}
  containers:
    - {name: proxy, image: envoy, securityContext: {runAsUser: 6}}
    - {name: broker, securityContext: {runAsGroup: 1000660000}}
`)
	for _, p := range podsOf(t, j) {
		s := p.Spec
		for want, got := range map[string]string{
			"[map[name:registry]] [map[key:a: #b]] no map[]": fmt.Sprintf("%s %s %s %s", s.ImagePullSecrets,
				s.Tolerations, s.PriorityClassName, s.NodeSelector),
			"map[runAsGroup:1000660000 runAsNonRoot:true]":      fmt.Sprint(s.SecurityContext.pick(identityKeys)),
			`{map[cpu:2 memory:"1Gi"] map[cpu:2 memory:"1Gi"]}`: fmt.Sprintf("%s", s.Containers[0].Resources),
			"none": p.Metadata.Labels["istio.io/dataplane-mode"],
		} {
			if got != want {
				t.Errorf("%s: got %s, want %s", p.Metadata.Labels["app.kubernetes.io/name"], got, want)
			}
		}
	}
}

func TestInvalidLimits(t *testing.T) {
	for resource, limit := range map[string]string{"cores": "2", "memory": "2GB", "cpu": "1\n"} {
		j := testJob()
		j.Limits = map[string]string{resource: limit}
		_, _, err := j.Render()
		wantError(t, err, `invalid limit "`+resource)
	}
}
