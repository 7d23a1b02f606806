#!/bin/sh
# Runs gotestsum with the given arguments, and names each test that passed only in a rerun.
# With NO_SKIPS=1, as in CI, a skipped test is a failure. The results stay in bin/results/NAME.json.
set -eu

name=${1:?usage: test/run.sh NAME ARGUMENTS OF GOTESTSUM...}
shift
cd "$(dirname "$0")/.."
mkdir -p bin/results
results=bin/results/$name
# Two runs at once must not write into one file.
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

status=0
test/thrifty.sh bin/gotestsum --format-hide-empty-pkg --jsonfile "$work/json" --rerun-fails-report "$work/reruns" "$@" || status=$?

touch "$work/json" "$work/reruns"
sed 's/^/needed a rerun: /' "$work/reruns" | tee "$results.reruns"
skipped=$(sed -n 's/.*"Action":"skip","Package":"\([^"]*\)","Test":"\([^"]*\)".*/skipped: \1 \2/p' "$work/json")
mv "$work/json" "$results.json"
if [ -n "$skipped" ] && [ -n "${NO_SKIPS-}" ]; then
	printf '%s\nHere a skipped test is a failure. make test-deps installs what the tests need.\n' "$skipped" >&2
	status=1
fi
exit "$status"
