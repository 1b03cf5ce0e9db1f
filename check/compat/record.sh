#!/bin/sh
# Records what a commit offers: it compiles the commit's own code with today's tests, adds the
# lines that they find to the lists, and stores the data that the commit writes. The programs in
# api are replaced, so COMMIT must itself pass them. Do not run it to silence a failing test.
#
#	check/compat/record.sh COMMIT
set -eu
cd "$(git rev-parse --show-toplevel)"
commit=$(git rev-parse --short=7 "${1:?usage: check/compat/record.sh COMMIT}")
then=$(mktemp -d)
trap 'git worktree remove --force "$then"' EXIT
git worktree add --quiet --detach "$then" "$commit"

# generate MODULE INTO writes the programs for all importable packages of a module.
generate() {
	packages=$(cd "$then/$1" && go list -f '{{if and .GoFiles (ne .Name "main")}}{{.ImportPath}}{{end}}' ./...)
	go run ./check/compat/api/generate "$then/$1" "$2" $(echo "$packages" | grep -v -e /internal/ -e /check/)
}
generate . check/compat/api
generate bench/peers bench/peers/internal/api

rm -rf "$then/check/compat"
tar -c check/compat cmd/dyno/promises_test.go cmd/dyno/testdata/promises cmd/dyno/testdata/script/promises.txt \
	internal/dialer internal/memnet internal/simtest |
	tar -x -C "$then"
if [ ! -d "$then/engine/backup" ]; then # the commit has two packages at their earlier paths
	sed -i 's|dyno/engine/backup|dyno/internal/backup|; s|cmd/internal/kafkactl|internal/kafkactl|' \
		"$then"/check/compat/*.go "$then"/check/compat/data/*.go
fi
(
	cd "$then"
	export DYNO_RECORD_PROMISES=1
	go test -count 1 -vet=off ./check/compat
	go test -count 1 -vet=off -run TestRecord ./check/compat/data
	go test -count 1 -vet=off -run 'TestPromised|TestScripts/promises' ./cmd/dyno
)
cp "$then"/check/compat/testdata/* check/compat/testdata
cp "$then"/cmd/dyno/testdata/promises/* cmd/dyno/testdata/promises
mkdir -p "check/compat/data/testdata/$commit"
cp "$then"/check/compat/data/testdata/recorded/* "check/compat/data/testdata/$commit"
