package kube

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"dyno/internal/textfile"
)

// pod holds the fields of a Kubernetes pod that a deployment reads.
type pod struct {
	Metadata struct{ Name, DeletionTimestamp string }
	Spec     struct{ NodeName, Hostname string }
	Status   struct {
		Phase, Reason, Message, PodIP            string
		NominatedNodeName                        string
		Conditions                               []struct{ Type, Status, Reason, Message string }
		InitContainerStatuses, ContainerStatuses []containerStatus
	}
}

type containerStatus struct {
	Name, ImageID string
	State         struct {
		Running    *struct{}
		Waiting    *struct{ Reason, Message string }
		Terminated *struct {
			ExitCode        int
			Reason, Message string
		}
	}
}

// because joins the reason and the message of a Kubernetes status.
func because(reason, message string) string {
	return textfile.PrintableLine(strings.Trim(reason+": "+message, ": "))
}

// removal says why Kubernetes ends the pod, or returns "".
func (p *pod) removal() string {
	for _, c := range p.Status.Conditions {
		if c.Type == "DisruptionTarget" && c.Status == "True" {
			return "was evicted (" + because(c.Reason, c.Message) + ")"
		}
	}
	switch {
	case p.Metadata.DeletionTimestamp != "":
		return "was deleted"
	case p.Status.Phase == "Failed" && p.Status.Reason != "":
		return "was ended by its machine (" + because(p.Status.Reason, p.Status.Message) + ")"
	}
	return ""
}

// failure says why the pod will never run again, or returns "". It also names the container that has exited, if any.
func (p *pod) failure() (why, exited string) {
	if why := p.removal(); why != "" {
		return why, ""
	}
	for i, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if t := c.State.Terminated; t != nil && (t.ExitCode != 0 || i >= len(p.Status.InitContainerStatuses)) {
			return fmt.Sprintf("failed: container %s exited with code %d (%s)", c.Name, t.ExitCode,
				because(t.Reason, t.Message)), c.Name
		}
		if w := c.State.Waiting; w != nil && (w.Reason == "InvalidImageName" || w.Reason == "ErrImageNeverPull") {
			return "cannot start (" + because(w.Reason, w.Message) + ")", ""
		}
	}
	return "", ""
}

// running reports whether all containers of the pod run.
func (p *pod) running() bool {
	if p.removal() != "" || p.Status.PodIP == "" {
		return false
	}
	containers := p.Status.ContainerStatuses
	notRunning := func(c containerStatus) bool { return c.State.Running == nil }
	return len(containers) > 0 && !slices.ContainsFunc(containers, notRunning)
}

// obstacle returns what keeps the pod from starting, but may go away: a failed pull is retried, and an autoscaler may
// add a machine. It returns "" during a normal start.
func (p *pod) obstacle() string {
	for _, c := range p.Status.Conditions {
		if c.Type == "PodScheduled" && c.Status == "False" {
			return "has no machine (" + because("", cmp.Or(c.Message, c.Reason)) + ")"
		}
	}
	for _, c := range slices.Concat(p.Status.InitContainerStatuses, p.Status.ContainerStatuses) {
		if w := c.State.Waiting; w != nil && w.Reason != "PodInitializing" && w.Reason != "ContainerCreating" {
			return "cannot start (" + because(w.Reason, w.Message) + ")"
		}
	}
	return ""
}

// unschedulable reports whether the scheduler has found no machine for the pod, and is not making room on one either.
func (p *pod) unschedulable() bool {
	for _, c := range p.Status.Conditions {
		if c.Type == "PodScheduled" && c.Reason == "Unschedulable" {
			return p.Spec.NodeName == "" && p.Status.NominatedNodeName == ""
		}
	}
	return false
}

// digest identifies the image that the named container runs.
func (p *pod) digest(container string) string {
	for _, c := range p.Status.ContainerStatuses {
		if c.Name == container {
			return textfile.PrintableLine(c.ImageID[strings.LastIndex(c.ImageID, "@")+1:])
		}
	}
	return ""
}
