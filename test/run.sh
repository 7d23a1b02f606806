#!/bin/sh
# Runs gotestsum with the given arguments. The results stay in bin/results/NAME.json.
# With NO_SKIPS=1, as in CI, a skipped test is a failure.
set -eu

name=${1:?usage: test/run.sh NAME ARGUMENTS OF GOTESTSUM...}
shift
cd "$(dirname "$0")/.."
mkdir -p bin/results
# Two runs at once must not write into one file.
results=$(mktemp)
trap 'rm -f "$results"' EXIT
trap 'exit 1' HUP INT TERM

status=0
test/thrifty.sh bin/gotestsum --format-hide-empty-pkg --jsonfile "$results" "$@" || status=$?

cp "$results" "bin/results/$name.json"
skipped=$(sed -n 's/.*"Action":"skip","Package":"\([^"]*\)","Test":"\([^"]*\)".*/skipped: \1 \2/p' "$results")
if [ -n "$skipped" ] && [ -n "${NO_SKIPS-}" ]; then
	printf '%s\nHere a skipped test is a failure. make test-deps installs what the tests need.\n' "$skipped" >&2
	status=1
fi
exit "$status"
