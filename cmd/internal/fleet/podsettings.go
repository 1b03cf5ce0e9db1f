package fleet

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"

	"dyno/internal/textfile"

	"github.com/goccy/go-yaml"
)

// podSettings holds what the coordinator and the agents take from the brokers' pod template: the settings without which
// a cluster may refuse any pod. They do not take the brokers' resources or choice of machines. The values are JSON.
type podSettings struct {
	Spec     map[string]string
	Identity map[string]string // a part of the pod's securityContext
}

var (
	specKeys     = []string{"imagePullSecrets", "priorityClassName", "tolerations"}
	identityKeys = []string{"runAsNonRoot", "runAsUser", "runAsGroup", "fsGroup"}
)

// fields is a part of a pod template.
type fields map[string]json.RawMessage

func (f fields) pick(keys []string) map[string]string {
	picked := map[string]string{}
	for _, key := range keys {
		if value := f[key]; value != nil {
			picked[key] = string(value)
		}
	}
	return picked
}

// readPodSettings reads the settings from a pod template. Without a path, it returns the defaults.
func readPodSettings(path string) (podSettings, error) {
	if path == "" {
		return podSettings{Identity: map[string]string{"runAsNonRoot": "true", "runAsUser": "1000",
			"runAsGroup": "1000", "fsGroup": "1000"}}, nil
	}
	text, err := textfile.Read(path)
	if err != nil {
		return podSettings{}, err
	}
	raw, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		return podSettings{}, err
	}
	var whole struct{ Spec fields }
	var pod struct {
		Spec struct {
			SecurityContext fields
			Containers      []struct {
				Image           json.RawMessage
				SecurityContext fields
			}
		}
	}
	if err := cmp.Or(json.Unmarshal(raw, &whole), json.Unmarshal(raw, &pod)); err != nil {
		return podSettings{}, err
	}
	settings := podSettings{Spec: whole.Spec.pick(specKeys), Identity: pod.Spec.SecurityContext.pick(identityKeys)}
	for _, c := range pod.Spec.Containers {
		if c.Image == nil { // the broker
			maps.Copy(settings.Identity, c.SecurityContext.pick(identityKeys))
			break
		}
	}
	return settings, nil
}

var quantity = regexp.MustCompile(`^(0|[1-9]\d*)(\.\d+)?([mkMGT]|[KMGT]i)?$`)

func checkLimits(limits map[string]string) error {
	for _, resource := range slices.Sorted(maps.Keys(limits)) {
		known := resource == "cpu" || resource == "memory" || resource == "ephemeral-storage"
		if !known || !quantity.MatchString(limits[resource]) {
			return fmt.Errorf("invalid limit %q: want limits such as cpu=2,memory=2Gi,ephemeral-storage=5Gi",
				resource+"="+limits[resource])
		}
	}
	return nil
}
