#!/bin/sh
# Builds hlctl, hl-agent and hl-controller of a release into bin/releases/COMMIT/, unless they are there.
# The folder appears only when it is complete, so two of these can run at once.
set -eu

commit=${1:?usage: test/build-release.sh COMMIT}
cd "$(dirname "$0")/.."
target=bin/releases/$commit
[ ! -d "$target" ] || exit 0

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "this clone lacks the release $commit. Fetch it: git fetch --unshallow" >&2
	exit 1
fi

mkdir -p bin/releases
# The dot hides the release's sources from the go command.
work=$(mktemp -d "$PWD/bin/releases/.build.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

mkdir "$work/source"
git archive --output "$work/source.tar" "$commit"
tar -x -f "$work/source.tar" -C "$work/source"
# Without -buildvcs=false, the programs would name the commit of the checkout around them.
CGO_ENABLED=0 go -C "$work/source" build -trimpath -buildvcs=false -tags grpcnotrace -ldflags '-s -w' \
	-o "$work/$commit/" ./cli/hlctl ./agent/hl-agent ./controller/hl-controller
mv "$work/$commit" bin/releases/ 2>/dev/null || [ -d "$target" ]
