#!/bin/sh
# kcat as the clients' programs are called (see main.go). It has no admin calls.
set -eu
job=$1
shift
case $job in
version) kcat -V | sed -n 's/^Version \([^ ]*\).*librdkafka \([^ ]*\).*/kcat \1 (librdkafka \2)/p' ;;
produce)
	[ "$3" != default ] || exec kcat -P -b "$1" -t "$2" -K ' '
	exec kcat -P -E -b "$1" -t "$2" -z "$3" -K ' ' -X enable.idempotence=true
	;;
quick-consume)
	kcat -C -b "$1" -t "$2" -u -q -f '%t %p %o %k %s\n' &
	cat >/dev/null
	kill $!
	wait $!
	;;
consume) # ends with the standard input, which kcat does not read
	broker=$1 group=$2 protocol=$3
	shift 3
	[ "$protocol" = classic ] || set -- -X "group.protocol=$protocol" "$@"
	kcat -E -b "$broker" -u -q -f '%t %p %o %k %s\n' -X auto.offset.reset=earliest -G "$group" "$@" &
	cat >/dev/null
	kill $!
	wait $!
	;;
login) # sends the records without pauses
	for _ in $(seq $(($# / 3))); do
		group=$(sed -n 's/^group.id=//p' "$3")
		if answer=$({ seq "$2" | timeout 60 kcat -F "$3" -P -t "$1" &&
			timeout 60 kcat -F "$3" -c 1 -X auto.offset.reset=earliest -G "$group" "$1"; } 2>&1); then
			answer=ok
		fi
		printf '%s\n' "$answer" | paste -s -d ' '
		shift 3
	done
	;;
esac
