#!/bin/sh
# Runs a build tool, such as the compiler or the linker, for `make test`, through go test -toolexec.
#
#	check/toolexec.sh LOCKDIR TOOL [ARGUMENT...]
#
# make test runs more packages than there are cores, because many tests wait for timers. Tools that share a core need
# about a tenth more CPU time, so each tool holds one of the lock files in LOCKDIR, and there is one file for each core.
# The tools keep the normal priority, because other programs would starve a tool with a lower priority.
set -eu
locks=$1
shift

# With one thread, and no garbage collection below 1 GiB, a tool needs less CPU time.
export GOMAXPROCS=1 GOGC=off GOMEMLIMIT=1GiB

# The tool inherits descriptor 9, so the lock is released when the tool exits.
cores=$(OMP_NUM_THREADS= nproc) # The variable would override the number of cores.
for slot in $(seq "$cores"); do
	exec 9>"$locks/$slot"
	if flock -n 9; then exec "$@"; fi
done
exec 9>"$locks/$(($$ % cores + 1))"
flock 9
exec "$@"
