package kube

import "strings"

const storageRemedy = "raise the ephemeral-storage of a broker with --pod-template, or of an agent with " +
	"--kubernetes-limits"

// remedies lists parts of the messages with which a cluster refuses or ends a pod, and the setting that helps.
var remedies = []struct{ symptom, remedy string }{
	{"ImagePull", "if the registry is private, name an account that has its pull secret with --kubernetes-account; " +
		"if the --pod-template has imagePullSecrets, they replace those of the account"},
	{"ephemeral local storage", storageRemedy},
	{"local ephemeral storage", storageRemedy},
	{"low on resource: ephemeral-storage", storageRemedy},
	{"failed quota", "give each container the resources that the quota requires with --pod-template"},
	{"exceeded quota", "the quota must hold the brokers of both images: lower --nodes, or their resources with " +
		"--pod-template"},
	{"security context constraint", "give a --pod-template without runAsUser, runAsGroup and fsGroup"},
	{"has runAsNonRoot and image", "set runAsUser in the --pod-template, or give the image a numeric USER"},
}

// remedyFor returns the text to append to a message of Kubernetes, which is empty if no remedy is known.
func remedyFor(message string) string {
	for _, r := range remedies {
		if strings.Contains(message, r.symptom) {
			return "; " + r.remedy
		}
	}
	return ""
}
