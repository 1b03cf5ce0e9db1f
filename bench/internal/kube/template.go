package kube

import (
	_ "embed" // for the pod of a dyno broker
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"dyno/internal/textfile"

	"github.com/goccy/go-yaml"
)

//go:embed dyno-pod.yaml
var dynoPod string

// These labels must agree with the manifest of package fleet.
const (
	labelJob   = "dyno-load"
	labelRole  = "app.kubernetes.io/name"
	labelNode  = "dyno-node"
	roleBroker = "dyno-broker"
	roleAgent  = "dyno-agent"
)

const (
	kafkaPort, peerPort, probePort = "9092", "9192", "9493"
	probeContainer                 = "dyno-probe"
)

// object is a part of a manifest. Its fields pass through unchanged, so that a template can use all of Kubernetes.
type object map[string]json.RawMessage

func encode[T any](v T) json.RawMessage {
	text, err := json.Marshal(v)
	if err != nil {
		panic(fmt.Sprintf("BUG: encode a part of a pod: %v", err))
	}
	return text
}

// template is a parsed pod template.
type template struct {
	Kind     string
	Metadata struct{ Labels, Annotations map[string]string }
	Spec     object

	known struct { // the fields of Spec that render extends
		InitContainers, Containers []object
		Affinity                   struct{ NodeAffinity object }
	}
	machines nodeSelector // the required part of the node affinity
	broker   struct {     // the container that runs the image under test
		Name            string
		SecurityContext object
		Resources       struct{ Limits object }
	}
}

// requiredRules is the key of the rules of an affinity that the scheduler must obey.
const requiredRules = "requiredDuringSchedulingIgnoredDuringExecution"

// nodeSelector matches a machine that meets all requirements of at least one term.
type nodeSelector struct {
	Terms []map[string][]object `json:"nodeSelectorTerms"`
}

var secondDocument = regexp.MustCompile(`(?s)(^|\n)[ \t]*[^#\s-].*\n---.*\n[ \t]*[^#\s-]`)

// readTemplate reads a pod template from a file. Without a path, it returns the pod of a dyno broker.
func readTemplate(path string) (t *template, err error) {
	text := dynoPod
	if path != "" {
		if text, err = textfile.Read(path); err != nil {
			return nil, err
		}
	}
	if secondDocument.MatchString(text) {
		return nil, errors.New("it has several documents: want one Pod")
	}
	raw, err := yaml.YAMLToJSON([]byte(text))
	if err != nil {
		return nil, errors.New(textfile.PrintableLine(yaml.FormatError(err, false, false)))
	}
	t = new(template)
	if err = json.Unmarshal(raw, t); err != nil || t.Kind != "Pod" {
		return nil, errors.New("want the manifest of one Pod, with the keys kind: Pod and spec")
	}
	if err := json.Unmarshal(encode(t.Spec), &t.known); err != nil {
		return nil, fmt.Errorf("invalid spec: %w", err)
	}
	for _, c := range slices.Concat(t.known.InitContainers, t.known.Containers) {
		if c == nil || c["env"] != nil && json.Unmarshal(c["env"], new([]object)) != nil {
			return nil, errors.New("a container is empty, or its env is not a list")
		}
	}
	at := slices.IndexFunc(t.known.Containers, func(c object) bool { return c["image"] == nil })
	if at < 0 || t.known.Containers[at]["name"] == nil {
		return nil, errors.New("want a container with a name but without the key image, which gets the compared images")
	}
	if err := json.Unmarshal(encode(t.known.Containers[at]), &t.broker); err != nil {
		return nil, fmt.Errorf("invalid container of the broker: %w", err)
	}
	if err := json.Unmarshal(encode(t.known.Affinity.NodeAffinity[requiredRules]), &t.machines); err != nil {
		return nil, fmt.Errorf("invalid nodeAffinity: %w", err)
	}
	return t, nil
}

// instance describes one broker's pod.
type instance struct {
	side, image, cluster string
	node                 int      // from 1
	hosts                []string // of all nodes of the side
}

// name is both the host name of the pod and the end of its name.
func (i *instance) name() string { return strings.Split(i.hosts[i.node-1], ".")[0] }

// variables returns the environment that a template can refer to.
func (i *instance) variables() (env []object) {
	var peers []string
	for n, host := range i.hosts {
		peers = append(peers, fmt.Sprintf("%d@%s:%s", n+1, host, peerPort))
	}
	for _, v := range [][2]string{{"SIDE", i.side}, {"CLUSTER", i.cluster}, {"NODE", strconv.Itoa(i.node)},
		{"NODES", strconv.Itoa(len(i.hosts))}, {"HOST", i.hosts[i.node-1]}, {"HOSTS", strings.Join(i.hosts, " ")},
		{"PEERS", strings.Join(peers, ",")}} {
		env = append(env, object{"name": encode("DYNO_" + v[0]), "value": encode(v[1])})
	}
	return append(env, ownIP)
}

var ownIP = object{"name": encode(envIP), "valueFrom": json.RawMessage(`{"fieldRef": {"fieldPath": "status.podIP"}}`)}

// complete gives the containers the variables, and the image unless they have their own.
func (i *instance) complete(containers []object) (all []object) {
	for _, c := range containers {
		var own []object
		_ = json.Unmarshal(c["env"], &own) // checked by readTemplate
		c = maps.Clone(c)
		c["env"] = encode(append(i.variables(), own...)) // a variable can refer only to earlier variables
		if c["image"] == nil {
			c["image"] = encode(i.image)
		}
		all = append(all, c)
	}
	return all
}

// render returns the manifest of a broker's pod, which avoids the crowded machines.
func (t *template) render(j *job, i *instance, shareMachines bool, crowded []string) []byte {
	// A service mesh would add its proxy to the measurements, and an autoscaler would evict pods that request little.
	labels := map[string]string{"sidecar.istio.io/inject": "false", "istio.io/dataplane-mode": "none"}
	annotations := map[string]string{"linkerd.io/inject": "disabled", "karpenter.sh/do-not-disrupt": "true",
		"cluster-autoscaler.kubernetes.io/safe-to-evict": "false"}
	maps.Copy(annotations, t.Metadata.Annotations)
	maps.Copy(labels, t.Metadata.Labels)
	labels[labelJob] = j.name
	labels[labelRole] = roleBroker
	labels[labelNode] = strconv.Itoa(i.node)
	spec := object{"automountServiceAccountToken": encode(false), "enableServiceLinks": encode(false)}
	if j.account != "" {
		spec["serviceAccountName"] = encode(j.account)
	}
	maps.Copy(spec, t.Spec)
	maps.Copy(spec, object{"hostname": encode(i.name()), "subdomain": encode(j.subdomain()),
		"restartPolicy": encode("Never"), "shareProcessNamespace": encode(true),
		"terminationGracePeriodSeconds": encode(1),
		"affinity":                      encode(t.affinity(j.name, i.node, shareMachines, crowded)),
		"initContainers":                encode(i.complete(t.known.InitContainers)),
		"containers":                    encode(append(i.complete(t.known.Containers), t.probe(j.image)))})
	owner := map[string]string{"apiVersion": "v1", "kind": "Pod", "name": j.podName, "uid": j.podUID}
	return encode(object{"apiVersion": encode("v1"), "kind": encode("Pod"), "spec": encode(spec),
		"metadata": encode(object{"name": encode(j.name + "-" + i.name()), "labels": encode(labels),
			"annotations": encode(annotations), "ownerReferences": encode([]map[string]string{owner})})})
}

// affinity puts the same node of both images on one machine. Unless machines are shared, it keeps all other brokers
// and the agents away from that machine. Only the agents have no node label.
func (t *template) affinity(job string, node int, shareMachines bool, crowded []string) object {
	term := func(operator string) json.RawMessage {
		return fmt.Appendf(nil, `{"requiredDuringSchedulingIgnoredDuringExecution": [{
			"topologyKey": "kubernetes.io/hostname", "labelSelector": {"matchLabels": {%q: %s}, "matchExpressions": [
				{"key": %q, "operator": "In", "values": [%q, %q]}, {"key": %q, "operator": %q, "values": ["%d"]}]}}]}`,
			labelJob, encode(job), labelRole, roleBroker, roleAgent, labelNode, operator, node)
	}
	rules := object{"podAffinity": term("In")}
	if !shareMachines {
		rules["podAntiAffinity"] = term("NotIn")
	}
	if machines := t.nodeAffinity(crowded); machines != nil {
		rules["nodeAffinity"] = encode(machines)
	}
	return rules
}

// nodeAffinity returns the node affinity of the template, narrowed so that it excludes the given machines.
func (t *template) nodeAffinity(excluded []string) object {
	if len(excluded) == 0 {
		return t.known.Affinity.NodeAffinity
	}
	var exclusions []object
	for _, name := range excluded { // a requirement on a field takes only one value
		exclusions = append(exclusions,
			object{"key": encode("metadata.name"), "operator": encode("NotIn"), "values": encode([]string{name})})
	}
	terms := make([]map[string][]object, max(1, len(t.machines.Terms)))
	copy(terms, t.machines.Terms)
	for i, own := range terms {
		terms[i] = map[string][]object{"matchExpressions": own["matchExpressions"],
			"matchFields": slices.Concat(own["matchFields"], exclusions)}
	}
	rules := object{}
	maps.Copy(rules, t.known.Affinity.NodeAffinity)
	rules[requiredRules] = encode(nodeSelector{terms})
	return rules
}

// probe returns the container that runs ServeProbe.
func (t *template) probe(image string) object {
	return object{"name": encode(probeContainer), "image": encode(image), "env": encode([]object{ownIP}),
		"command":   encode([]string{"dyno", "bench", "probe"}),
		"resources": encode(t.probeResources()), "securityContext": encode(t.probeSecurity())}
}

// probeLimits are high enough that the probe is not throttled while it answers a request.
var probeLimits = map[string]string{"cpu": "200m", "memory": "128Mi", "ephemeral-storage": "16Mi"}

// probeResources limits each resource that is limited for the broker, and requests that limit. A Guaranteed pod then
// stays Guaranteed, and a quota on limits admits it.
func (t *template) probeResources() object {
	requests := map[string]string{"cpu": "10m", "memory": "32Mi"}
	limits := map[string]string{}
	for resource, limit := range probeLimits {
		if t.broker.Resources.Limits[resource] != nil {
			requests[resource], limits[resource] = limit, limit
		}
	}
	return object{"requests": encode(requests), "limits": encode(limits)}
}

// probeSecurity gives the probe the broker's identity, which the cluster admits, and which may read the broker's
// commit. Both containers inherit the settings of the pod.
func (t *template) probeSecurity() object {
	security := object{"allowPrivilegeEscalation": encode(false), "readOnlyRootFilesystem": encode(true),
		"capabilities": json.RawMessage(`{"drop": ["ALL"]}`)}
	for _, key := range []string{"runAsUser", "runAsGroup", "runAsNonRoot", "seLinuxOptions", "seccompProfile"} {
		if own := t.broker.SecurityContext[key]; own != nil {
			security[key] = own
		}
	}
	return security
}
