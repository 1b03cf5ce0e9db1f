#!/bin/bash
# Builds the images of two commits, compares them in kubectl's current namespace, and removes what it has created there.
# `make compare-images` runs this script, whose arguments go to dyno compare. docs/compare-images.md has the variables.
set -euo pipefail

cd "$(dirname "$0")/../.."
go=${GO:-go} builder=${BUILDER:-docker} out=${RESULT:-bin/compare-result} name=dyno-compare-$RANDOM
kinds=job,service,configmap,secret,networkpolicy,serviceaccount,role,rolebinding
start_seconds=300 attempts_max=15

say() { echo "== $*" >&2; }
die() { echo "compare-images: $*" >&2; exit 64; }

if [ -z "${BASE:-}" ] || [ -z "${REGISTRY:-}" ]; then
	die "want make compare-images BASE=REV REGISTRY=example.com/dyno ARGS='--rate 50k --agents 3'"
fi
for program in kubectl "${builder%% *}"; do
	type -P "$program" >/dev/null || die "$program is not installed"
done
[[ ${MUTANT:-} =~ ^[a-z0-9:-]*$ ]] || die "invalid MUTANT: want NAME or NAME:SIZE"
base=$(git rev-parse --verify --quiet "$BASE^{commit}") || die "BASE=$BASE is not a commit"
head=$(git rev-parse --verify --quiet "${HEAD:-HEAD}^{commit}") || die "HEAD=$HEAD is not a commit"
own=$(git rev-parse HEAD) # the coordinator and the agents, because the compared commits may be older than this script
[ -n "${HEAD:-}" ] || git diff --quiet HEAD || say "the uncommitted changes are not compared"

# Each run has its own tags. A rebuilt image has another digest, but a machine keeps the image that it has for a tag.
run=$(date -u +%Y%m%d%H%M%S)-$RANDOM$RANDOM
image() { echo "$REGISTRY:${1:0:12}${2:+-${2//:/-}}-$run"; } # COMMIT [MUTANT]

# These words of kubectl mean that the API server is busy or restarts.
transient='\((Conflict|TooManyRequests|InternalError|ServerTimeout|ServiceUnavailable|Timeout)\)|Error from server: '
transient+='|unable to handle the request|too many requests|error on the server|time allotted'

# retry runs a command until it succeeds or fails permanently, and prints the output of the successful attempt.
retry() {
	local attempt
	for ((attempt = 1; ; attempt++)); do
		! "$@" >"$work/output" 2>"$work/error" || break
		cat "$work/error" >&2 || true
		((attempt < attempts_max)) && grep -qE "$transient" "$work/error" || return 1
		sleep "$attempt"
	done
	cat "$work/error" >&2 || true # warnings
	cat "$work/output"
}

build() { # COMMIT [MUTANT]
	local tag dir=$work/$1${2:+-mutant} flags=(-ldflags='-s -w')
	tag=$(image "$@")
	[ ! -e "$dir" ] || return 0
	[ -z "${2:-}" ] || flags=(-tags mutants -ldflags="-s -w -X dyno/internal/mutant.linked=$2")
	say "building $tag"
	mkdir "$dir"
	git -C "$work/source" checkout --quiet --detach "$1"
	(cd "$work/source" && GOFLAGS='' CGO_ENABLED=0 GOOS=linux GOARCH=${IMAGE_ARCH:-amd64} \
		"$go" build -trimpath -buildvcs=true "${flags[@]}" -o "$dir/dyno" ./cmd/dyno) || die "cannot build $1"
	cp packaging/kubernetes/compare.Dockerfile "$dir/Dockerfile"
	$builder build --platform "linux/${IMAGE_ARCH:-amd64}" --tag "$tag" "$dir" >&2 || die "cannot build the image $tag"
	$builder push "$tag" >&2 || die "cannot push $tag"
}

finish() {
	local code=$?
	trap '' INT TERM HUP PIPE
	if [ -e "$work/applied" ]; then
		say "removing the comparison: kubectl delete $kinds --selector dyno-load=$name" || true
		retry kubectl delete "$kinds" --selector "dyno-load=$name" --cascade=foreground --timeout 5m >/dev/null || true
	fi
	rm -rf "$work"
	exit $code
}

coordinator() { kubectl get pods --selector "job-name=$name" --output "jsonpath={$1}"; }

work=$(mktemp -d)
trap finish EXIT
trap 'die interrupted' INT TERM HUP
bin/dyno unpack --out "$out" </dev/null >/dev/null 2>&1 || true # removes the verdict of an earlier comparison
bin/dyno compare --a-image "$(image "$base")" --b-image "$(image "$head" "${MUTANT:-}")" "$@" --kubernetes \
	--kubernetes-image "$(image "$own")" --kubernetes-name "$name" >"$work/manifest.yaml" 2>"$work/said" ||
	die "$(cat "$work/said")"
retry kubectl apply --server-side --dry-run=server --filename "$work/manifest.yaml" >/dev/null ||
	die "Kubernetes does not accept the manifest"
# The cluster exists, so a failed connection no longer means a wrong configuration.
transient+='|[Cc]onnect|EOF|i/o timeout'

git clone --quiet --shared --no-checkout . "$work/source"
build "$own"
build "$base"
build "$head" ${MUTANT:+"$MUTANT"}

touch "$work/applied"
retry kubectl apply --server-side --filename "$work/manifest.yaml" >/dev/null || die "cannot create the comparison"
say "waiting up to $start_seconds s for the coordinator's pod"
end=$((SECONDS + start_seconds))
until [ -n "$(coordinator ..containerStatuses..containerID)" ]; do
	if ((SECONDS > end)); then
		kubectl get events --field-selector type=Warning | grep -F "$name" >&2 || true
		say "a quota on limits needs --kubernetes-limits, and a private registry needs --kubernetes-account"
		die "the coordinator's pod has not started: $(coordinator ..message)"
	fi
	sleep 1
done

# A proxy may end a long request, so the result comes from the whole log, once the pod has ended. The log of a pod that
# was deleted is gone by then.
lines=-1
while
	kubectl logs --follow --tail "$lines" "job/$name" | tee -a "$work/followed" | sed -u '/^dyno-result /d' || true
	lines=0
	sleep 2
	! phase=$(coordinator ..phase) || [ "$phase" = Running ]
do :; done
retry kubectl logs --pod-running-timeout 1s "job/$name" >"$work/log" || cp "$work/followed" "$work/log"
code=0
bin/dyno unpack --out "$out" <"$work/log" >/dev/null || code=$?
[ ! -e "$out/report.html" ] || say "report: $out/report.html"
exit $code
