#!/bin/sh
# Fails if a field of the last release in test/releases.txt has another name or type, or was removed without being reserved.
# Stored messages and the frozen calls depend on that. The rules are in buf.yaml. It needs bin/buf (make tools), and no network.
set -eu

cd "$(dirname "$0")/.."
commit=$(tail -n 1 test/releases.txt)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
	echo "this clone lacks the release $commit. Fetch it: git fetch --unshallow" >&2
	exit 1
fi
git archive --output "$work/release.tar" "$commit" buf.yaml proto
bin/buf breaking --against "$work/release.tar"
echo "the protos are compatible with the release $commit"
