#!/bin/sh
# Runs a command with settings under which tests and labs need less processor time. Benchmarks do not use them.
set -eu

# A lab is dozens of Go programs, which each wake up every few microseconds. Let Linux coalesce their timers.
{ echo 2000000 >/proc/$$/timerslack_ns; } 2>/dev/null || true
export GOGC=400

# Put temporary files in /dev/shm, if it has 8 GiB free and allows executables.
spare=$(df -Pk /dev/shm 2>/dev/null | awk 'NR == 2 { print $4 }')
if [ -z "${TMPDIR-}" ] && [ "${spare:-0}" -gt 8388608 ] && ! grep -q ' /dev/shm .*noexec' /proc/mounts; then
	export TMPDIR=/dev/shm
fi
exec "$@"
