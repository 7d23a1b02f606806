#!/bin/sh
# Builds hlctl, hl-agent and hl-controller of a release into bin/releases/COMMIT/, unless they are there.
# The release's folder deploy goes there too, so that a test can build its package.
# Only one release is built at a time, and its folder appears only when it is complete.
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
version_package=$(go -C "$work/source" list ./internal/... | grep '/version$')
# Without -buildvcs=false, the programs would name the commit of the checkout around them.
CGO_ENABLED=0 go -C "$work/source" build -trimpath -buildvcs=false -tags grpcnotrace -ldflags "-s -w -X $version_package.version=$commit" \
	-o "$work/$commit/" ./cli/hlctl ./agent/hl-agent ./controller/hl-controller
mv "$work/source/deploy" "$work/$commit/"
mv "$work/$commit" bin/releases/
