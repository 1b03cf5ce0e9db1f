// Package kube runs the brokers of two images in Kubernetes, for a comparison whose coordinator is itself a pod. The
// manifest of package fleet creates that pod, its rights, the agents and the Service that names the brokers.
//
// Node N of both images shares one machine, so that a slow machine affects both images alike. Each broker's pod also
// has a probe, which reports the CPU time of the pod's other processes. The coordinator's pod owns the brokers' pods,
// so Kubernetes removes them with it.
//
// The probe also serves a Go broker's commit, and has resource limits if the broker has. A Secret holds a random key
// for the agents.
//
// If a machine has room for only one pod of a pair, new pods avoid that machine within 15 s. A rejected request, or a
// broker that exits at its first start, is reported within a minute. A pod that ends later is reported within 2
// minutes.
//
// The package uses five requests of the Kubernetes API. The official client would more than double the size of dyno.
//
// Read next: deployment.go, then template.go and placement.go.
package kube
