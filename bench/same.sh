#!/usr/bin/env bash
# usage: bench/same.sh REV [-I REGEX]
# Renders every result under results/ with the dyno built from REV and with the dyno built from the working tree,
# and prints the differences. Lines that match REGEX are expected to differ and are ignored.
# Exit codes: 0 no differences, 1 differences, 64 could not run.
set -uo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.." || exit 64
[ $# -gt 0 ] && rev=$(git rev-parse --verify --quiet "$1^{commit}") || { sed -n '2,5s/^# //p' "$0" >&2; exit 64; }
shift
top=$PWD tmp=$(mktemp -d) || exit 64
trap 'rm -rf "$tmp"' EXIT

mkdir "$tmp/tree" && git archive "$rev" | tar -xC "$tmp/tree" || exit 64
(cd "$tmp/tree" && go build -buildvcs=false -o "$tmp/then" ./cmd/dyno) && go build -buildvcs=false -o "$tmp/now" ./cmd/dyno || exit 64

# render PROGRAM saves the program's output in $tmp/PROGRAM.said. Both programs run in the same
# directory, because reports contain its path.
render() {
	local dyno=$tmp/$1 out=$tmp/$1.said last='' dir name cmd
	rm -rf "$tmp/at" && mkdir -p "$tmp/at" "$out" && cd "$tmp/at" || exit 64
	cp -r "$top/results" "$top/profiles" . && rm -rf results/local profiles/local results/*/report.html
	for dir in results/[0-9]*/; do
		name=$(basename "$dir")
		echo "$1: $name" >&2
		"$dyno" report "results/$name" >"$out/$name.txt" 2>&1
		echo "exit $?" >>"$out/$name.txt"
		cp "results/$name/report.html" "$out/$name.html"
		case $name in *produce | *compare* | *batching-part)
			if [ -n "$last" ]; then
				"$dyno" report "results/$name" --against "$last" >>"$out/$name.txt" 2>&1
				cp "results/$name/report.html" "$out/$name-against.html"
			fi
			last=results/$name ;;
		esac
	done
	for cmd in report history trials "trials --resample 20 --micro --taken 0.4" "trials --resample 20"; do
		"$dyno" $cmd >"$out/${cmd//[ .-]/}.txt" 2>&1 # unquoted, so that $cmd is split into words
		echo "exit $?" >>"$out/${cmd//[ .-]/}.txt"
	done
	cp results/history.html results/INDEX.jsonl results/local/index.html "$out/"
}

render then
render now
cd "$tmp" && diff -r "$@" then.said now.said | cut -c1-300 | head -200
code=${PIPESTATUS[0]}
echo "$(find now.said -type f | wc -l) output files: $([ "$code" = 0 ] && echo identical || echo different)"
exit "$code"
