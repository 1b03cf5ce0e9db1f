#!/bin/bash
# Runs the commands of docs/kubernetes.md in a temporary namespace, and checks the cluster after each step.
# `make test-kubernetes` runs this script. CONTRIBUTING.md describes its variables.
set -euo pipefail

[ -n "${IMAGE:-}" ] || { echo "name an image that the cluster can pull: make test-kubernetes IMAGE=NAME:TAG" >&2; exit 64; }
root=$(cd "$(dirname "$0")/../.." && pwd)
namespace=dyno-test-$$-$RANDOM
# shellcheck disable=SC2034 # the commands of the page use it
NAMESPACE=$namespace
PATH=$root/bin:$PATH

kubectl() { command kubectl --namespace "$namespace" "$@"; }
say() { echo "== $(date +%T) $*"; }
fail() { say "FAILED: $*"; exit 1; }

# follow runs the shell blocks between a heading of the page and the next heading.
follow() {
	local commands
	commands=$(awk -v heading="$1" '
		/^```/ { code = $0 == "```sh"; next }
		!code && /^#+ / { sub(/^#+ /, ""); found = $0 == heading }
		code && found' "$root/docs/kubernetes.md")
	[ -n "$commands" ] || fail "docs/kubernetes.md has no commands under the heading \"$1\""
	say "$1"
	eval "$commands"
}

# await repeats a command until it succeeds, for at most five minutes.
await() { # WHAT COMMAND...
	local end=$((SECONDS + 300))
	until "${@:2}" 2>await.log; do
		((SECONDS < end)) || { cat await.log; fail "timed out waiting until $1"; }
		sleep 2
	done
	say "$1"
}

# holds evaluates a jq condition on the status of the cluster.
holds() { cluster status --json | jq --exit-status "$1" >/dev/null; }

# settled checks that exactly the given number of brokers serve, that each has replicas, and that all are in sync.
settled() {
	holds "(.brokers | length == $1 and all(.state == \"serving\" and .holds > 0)) and
		(.partitions | length > 0 and all((.isr | length) == 3 and (.replicas | length) == 3))"
}

verify() { cluster verify >&2; }
is_loaded() { kubectl logs job/dyno-load | grep '"phase":"measure"' >/dev/null; }
volume() { kubectl get pvc "$1" --output 'jsonpath={.metadata.uid}'; }

# refused checks that a dyno command in a broker's pod fails with the given text.
refused() { # TEXT ARGUMENT...
	local said
	! said=$(kubectl exec -i dyno-0 -- dyno "${@:2}" 2>&1 <trial.password) || fail "dyno ${*:2} succeeded"
	[[ $said == *"$1"* ]] || fail "dyno ${*:2}: $said"
}

check_refusals() {
	local tls=(--tls-ca /etc/dyno-tls/ca.pem --tls-server-name dyno) trial=(--sasl scram-512:trial:/dev/stdin)
	refused "expects HTTPS" cluster status --admin dyno-0:9292
	refused "needs a user" cluster status --admin dyno-0:9292 "${tls[@]}"
	refused "no ACL allows" cluster status --admin dyno-0:9292 "${tls[@]}" "${trial[@]}"
	refused TOPIC_AUTHORIZATION_FAILED topic create other "${tls[@]}" "${trial[@]}"
	say "requests without a login or an ACL are refused"
}

reloaded() {
	local pod
	for pod in dyno-0 dyno-1 dyno-2; do
		kubectl logs $pod | grep 'reloaded a certificate' >/dev/null || return
	done
}

deploy() {
	if [ -n "${SECURE:-}" ]; then
		kubectl delete secret dyno-admin --ignore-not-found # from the previous deployment
		follow "Deploy with the patch"
	else
		follow "Deploy"
	fi
	await "the cluster has the newest level" holds '.level > 1 and .upgrade == null'
}

operate() {
	if [ -n "${SECURE:-}" ]; then
		follow "Send load as a user"
		check_refusals
	else
		follow "Send load"
	fi
	await "the load runs" is_loaded
	follow "Restart"
	follow "Fetch the result"
	await "three brokers are in sync" settled 3

	if [ -n "${SECURE:-}" ]; then
		follow "Issue or renew the certificates"
		await "the brokers have reloaded their certificates" reloaded
	fi

	follow "Add a broker"
	await "four brokers are in sync" settled 4

	local old
	old=$(volume data-dyno-2)
	follow "Replace a disk"
	[ "$(volume data-dyno-2)" != "$old" ] || fail "pod dyno-2 still has its old volume"
	await "four brokers are in sync" settled 4
	await "all replicas have the same records" verify

	follow "Remove a broker"
	await "three brokers are in sync" settled 3
	await "all replicas have the same records" verify
}

finish() {
	local code=$?
	if [ $code != 0 ]; then
		kubectl get pods,pvc || true
		kubectl logs --selector app=dyno --prefix --tail 30 || true
	fi
	kubectl delete namespace "$namespace" || code=1
	rm -rf "$work"
	[ $code != 0 ] || say "passed"
	exit $code
}

for program in kubectl jq openssl dyno; do
	type -P "$program" >/dev/null || fail "$program is not installed"
done
say "context $(kubectl config current-context), namespace $namespace"
kubectl create namespace "$namespace"
work=$(mktemp -d)
trap finish EXIT
cd "$work"
ln -s "$root/packaging" .

follow "Prepare the manifest"
[ -z "${SMALL:-}" ] || follow "On a single machine"
if [ -n "${SECURE:-}" ]; then
	follow "Create the CAs"
	follow "Issue or renew the certificates"
fi
for round in $(seq "${DEPLOYMENTS:-1}"); do
	say "deployment $round"
	deploy
	[ -n "${DEPLOYMENTS:-}" ] || operate
	follow "Delete the cluster"
done
