# The arguments are processes.
[ $# -gt 0 ] || exit 0
kill -s TERM "$@"
waited=0
for pid in "$@"; do
	while [ -e "/proc/$pid/root" ] && [ $waited -lt 35 ]; do # a zombie has no root
		[ $waited -lt 30 ] || kill -s KILL "$@"
		sleep 1
		waited=$((waited + 1))
	done
done
