#!/bin/sh
# Builds hlctl, hl-agent and hl-controller of a release into bin/releases/COMMIT/, unless they are there.
# With the argument lab, it builds these and hl-lab into bin/releases/COMMIT-lab/.
# Only one release is built at a time, and its folder appears only when it is complete.
set -eu

commit=${1:?usage: test/build-release.sh COMMIT [lab]}
cd "$(dirname "$0")/.."
folder=$commit${2:+-lab}
target=bin/releases/$folder
[ ! -d "$target" ] || exit 0

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "this clone lacks the release $commit. Fetch it: git fetch --unshallow" >&2
	exit 1
fi

mkdir -p bin/releases
exec 9>bin/releases/.lock
flock 9
[ ! -d "$target" ] || exit 0

# The dot hides the release's sources from the go command.
work=$(mktemp -d "$PWD/bin/releases/.build.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

mkdir "$work/source"
git archive --output "$work/source.tar" "$commit"
tar -x -f "$work/source.tar" -C "$work/source"
# Without -buildvcs=false, the programs would name the commit of the checkout around them.
CGO_ENABLED=0 go -C "$work/source" build -trimpath -buildvcs=false -tags grpcnotrace -ldflags '-s -w' \
	-o "$work/$folder/" ./cli/hlctl ./agent/hl-agent ./controller/hl-controller ${2:+./lab/hl-lab}
mv "$work/$folder" bin/releases/
