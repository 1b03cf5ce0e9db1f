package main

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"github.com/goccy/go-yaml"
)

// object has the fields of the manifest's ConfigMap and StatefulSet that affect a running node.
type object struct {
	Kind string
	Data map[string]string
	Spec struct{ Template struct{ Spec pod } }
}

type pod struct {
	Security     podSecurity `yaml:"securityContext"`
	GraceSeconds int         `yaml:"terminationGracePeriodSeconds"`
	Containers   []container
}

type container struct {
	Image         string
	Command, Args []string
	Env           []struct{ Name string }
	Security      containerSecurity `yaml:"securityContext"`
	Resources     struct{ Limits limits }
	Mounts        []mount `yaml:"volumeMounts"`
}

// The following types refuse unknown keys, so that the suite cannot ignore a new restriction.

type podSecurity struct {
	NonRoot       bool                  `yaml:"runAsNonRoot"`
	User          int                   `yaml:"runAsUser"`
	Group         int                   `yaml:"runAsGroup"`
	FSGroup       int                   `yaml:"fsGroup"`
	FSGroupPolicy string                `yaml:"fsGroupChangePolicy"`
	Seccomp       struct{ Type string } `yaml:"seccompProfile"`
}

type containerSecurity struct {
	Escalation   bool `yaml:"allowPrivilegeEscalation"`
	ReadOnlyRoot bool `yaml:"readOnlyRootFilesystem"`
	Capabilities struct{ Drop []string }
}

type limits struct{ Memory string }

type mount struct {
	Name string
	Path string `yaml:"mountPath"`
}

func (s *podSecurity) UnmarshalYAML(text []byte) error {
	type fields podSecurity
	return yaml.UnmarshalWithOptions(text, (*fields)(s), yaml.Strict())
}

func (s *containerSecurity) UnmarshalYAML(text []byte) error {
	type fields containerSecurity
	return yaml.UnmarshalWithOptions(text, (*fields)(s), yaml.Strict())
}

func (l *limits) UnmarshalYAML(text []byte) error {
	type fields limits
	return yaml.UnmarshalWithOptions(text, (*fields)(l), yaml.Strict())
}

func (m *mount) UnmarshalYAML(text []byte) error {
	type fields mount
	return yaml.UnmarshalWithOptions(text, (*fields)(m), yaml.Strict())
}

// variables has the value that the suite gives to each variable of the container.
var variables = map[string]string{"POD_IP": "127.0.0.1", "NAMESPACE": "default", "CLUSTER_ID": "shipped"}

// check returns an error if runCommand would not run the pod as Kubernetes does.
func (p pod) check() error {
	if len(p.Containers) != 1 || len(p.Containers[0].Command) == 0 {
		return errors.New("want one container with a command")
	}
	if p.Security.Seccomp.Type != "RuntimeDefault" || p.Security.User == 0 {
		return errors.New("want the default seccomp profile, and a user other than root")
	}
	for _, v := range p.Containers[0].Env {
		if variables[v.Name] == "" {
			return fmt.Errorf("the suite has no value for the variable %s", v.Name)
		}
	}
	return nil
}

const configDir = "/run/config"

// imageEnvironment runs the first pod of the manifest with Podman.
func imageEnvironment(manifest string) (environment, error) {
	objects := map[string]object{}
	for text := range strings.SplitSeq(manifest, "\n---\n") {
		var o object
		if err := yaml.Unmarshal([]byte(text), &o); err != nil {
			return environment{}, fmt.Errorf("read the manifest: %w", err)
		}
		objects[o.Kind] = o
	}
	p := objects["StatefulSet"].Spec.Template.Spec
	if err := p.check(); err != nil {
		return environment{}, fmt.Errorf("read the manifest: %w", err)
	}
	c := p.Containers[0]
	prepare := script(mountNew("ext4"), fmt.Sprint("chgrp ", p.Security.FSGroup, " ", dataDir), "chmod g+rwxs "+dataDir,
		"systemctl start dbus", `podman import /base.tar "$(sed -n 's/^FROM //p' Dockerfile)"`,
		"podman build --network host --pull=never --layers=false -f Dockerfile -t "+c.Image+" package",
		`test "$(podman info --format '{{.Store.GraphDriverName}}')" = overlay`, "mkdir "+configDir)
	for name, text := range objects["ConfigMap"].Data {
		prepare = script(prepare, appendTo(configDir+"/"+name, text))
	}
	return environment{
		name: "image", prepare: script(prepare, appendTo(configDir+"/node.yaml", smallWAL)),
		start: p.runCommand(), log: "podman logs dyno",
		stop: script(fmt.Sprint("podman stop --time ", p.GraceSeconds, " dyno"), `test "$(podman wait dyno)" = 0`),
		// Podman's default filter is older than cachestat.
		fallbacks: []string{"cachestat"}, limitedMemory: c.Resources.Limits.Memory != "",
	}, nil
}

var peersFlag = regexp.MustCompile(` --peers \S+`)

func (p pod) runCommand() string {
	c := p.Containers[0]
	words := []string{
		"podman run --detach --replace --name dyno --log-driver k8s-file --network host --hostname dyno-0",
		fmt.Sprintf("--user %d:%d --group-add %d", p.Security.User, p.Security.Group, p.Security.FSGroup),
	}
	for _, v := range c.Env {
		words = append(words, "-e", v.Name+"="+variables[v.Name])
	}
	if c.Security.ReadOnlyRoot {
		words = append(words, "--read-only --read-only-tmpfs=false")
	}
	if !c.Security.Escalation {
		words = append(words, "--security-opt no-new-privileges")
	}
	for _, capability := range c.Security.Capabilities.Drop {
		words = append(words, "--cap-drop", capability)
	}
	if memory := c.Resources.Limits.Memory; memory != "" {
		words = append(words, "--memory", memory+"B")
	}
	for _, m := range c.Mounts {
		volumes := map[string]string{"data": dataDir + ":" + m.Path, "config": configDir + ":" + m.Path + ":ro"}
		words = append(words, "--volume", quote(volumes[m.Name]))
	}
	words = append(words, "--entrypoint", c.Command[0], c.Image)
	for _, argument := range append(c.Command[1:], c.Args...) {
		words = append(words, quote(peersFlag.ReplaceAllString(argument, "")))
	}
	return strings.Join(words, " ")
}
