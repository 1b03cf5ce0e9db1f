package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

func readShipped(t *testing.T, name string) string {
	text, err := os.ReadFile("../../../packaging/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestContainerFollowsTheManifest(t *testing.T) {
	manifest := readShipped(t, "kubernetes/dyno.yaml")
	e, err := imageEnvironment(strings.Replace(manifest, "runAsUser: 1000", "runAsUser: 7", 1))
	for _, want := range []string{"--user 7:1000", "--read-only ", "--memory 4GiB", "--cap-drop ALL", "dyno serve"} {
		if !strings.Contains(e.start, want) {
			t.Errorf("the command lacks %q: %v: %s", want, err, e.start)
		}
	}
	for known, unknown := range map[string]string{
		"runAsNonRoot":                    "procMount",
		"limits: {":                       "limits: {cpu: 1, ",
		"allowPrivilegeEscalation: false": "runAsUser: 7",
		"runAsUser: 1000":                 "runAsUser: 0",
		"- name: NAMESPACE":               "- name: GOMEMLIMIT",
		"mountPath: /data":                "mountPath: /data, readOnly: true",
	} {
		if _, err := imageEnvironment(strings.ReplaceAll(manifest, known, unknown)); err == nil {
			t.Errorf("the restriction %q was ignored", unknown)
		}
	}
}

// The group @system-service has neither call.
func TestUnitAllowsCacheProbes(t *testing.T) {
	for _, call := range []string{"cachestat", "mincore"} {
		if !regexp.MustCompile(`(?m)^SystemCallFilter=[^~].* ` + call).MatchString(readShipped(t, "dyno.service")) {
			t.Error("the unit forbids", call)
		}
	}
}

func TestCompare(t *testing.T) {
	plain := counts{40e6, 32e6, 0, 100}
	for c, passes := range map[counts]bool{
		{41e6, 31e6, 1e5, 110}: true,
		{43e6, 32e6, 0, 100}:   false,
		{40e6, 30e6, 0, 100}:   false,
		{40e6, 32e6, 1e6, 100}: false,
		{40e6, 32e6, 0, 130}:   false,
	} {
		if err := c.compare(plain); (err == nil) != passes {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
