#!/bin/sh
# Builds dyno so that the binary records its commit. `make build` runs this script in the root of the checkout.
#
#	packaging/build.sh OUTPUT [-trimpath]
#
# GO names the go command. -trimpath is for a dyno that will compare commits: it builds those commits with -trimpath, so
# the packages that they share with it are compiled only once.
set -u
go=${GO:-go}
output=${1:?usage: packaging/build.sh OUTPUT [-trimpath]}
shift

# Go normally reads the commit from git. That fails in two cases, in which this script passes the commit instead:
#   - .git is a file, as in a linked worktree or a submodule. Go then finds no commit, or the commit of an enclosing
#     repository.
#   - The user's GOFLAGS contain -buildvcs=false.
case $($go env GOFLAGS) in
*-buildvcs=false*) vcs_disabled=true ;;
*) vcs_disabled=false ;;
esac

# If git rejects the repository, for example because another user owns it, fail here with git's own explanation.
if ! $vcs_disabled && [ -e .git ] && command -v git >/dev/null; then
	git rev-parse --git-dir >/dev/null || exit
fi

if [ -e .git ] && { $vcs_disabled || [ ! -d .git ]; }; then
	commit=$(git rev-parse --verify --quiet HEAD 2>/dev/null)
	if [ -n "$(git status --porcelain --untracked-files=normal 2>/dev/null)" ]; then
		commit=$commit+dirty
	fi
	# Package bench/record reads this flag from the build information, which omits -ldflags if paths are trimmed.
	set -- -buildvcs=false -trimpath=false -ldflags="-X dyno/bench/record.commit=$commit"
fi

# compile prints the output of go build -v, followed by the line "built" if the build succeeds.
compile() {
	# Go runs git status to detect changes. An untracked file must count as a change, whatever the user has configured.
	n=${GIT_CONFIG_COUNT:-0}
	# Deferring garbage collection until the compiler uses 1 GiB saves an eighth of the CPU time.
	env GIT_CONFIG_COUNT=$((n + 1)) "GIT_CONFIG_KEY_$n=status.showUntrackedFiles" "GIT_CONFIG_VALUE_$n=normal" \
		GOGC=off GOMEMLIMIT=1GiB $go build -v "$@" -o "$output" ./cmd/dyno 2>&1 && echo built
}

# report_progress reads the output of compile, and succeeds if the build did. A first build takes minutes, so it prints a
# line for every 50th package. A line that is not a package name is an error or a download, and goes to standard error.
report_progress() {
	count=0
	while IFS= read -r line; do
		case $line in
		built) return 0 ;;
		*[!A-Za-z0-9./_-]*) printf '%s\n' "$line" >&2 ;;
		*)
			count=$((count + 1))
			if [ $((count % 50)) = 0 ]; then
				[ $count != 50 ] || total=$($go list -deps ./cmd/dyno | wc -l)
				echo "  compiled $count of at most $total packages"
			fi
			;;
		esac
	done
	return 1
}

echo "$go build -o $output ./cmd/dyno"
compile "$@" | report_progress
