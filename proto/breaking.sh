#!/bin/sh
# Fails if the protos break the calls or the stored records of a release in test/releases.txt.
# The rules are in buf.yaml. It needs bin/buf (make tools), and no network.
set -eu

cd "$(dirname "$0")/.."
commits=$(sed 's/#.*//' test/releases.txt)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

status=0
for commit in $commits; do
	if ! git cat-file -e "$commit^{commit}" 2>/dev/null; then
		echo "this clone lacks the release $commit. Fetch it: git fetch --unshallow" >&2
		exit 1
	fi
	git archive --output "$work/$commit.tar" "$commit" buf.yaml proto
	if bin/buf breaking --against "$work/$commit.tar"; then
		echo "the protos are compatible with the release $commit"
	else
		echo "buf breaking fails against the release $commit. Add fields, never change them" >&2
		status=1
	fi
done
exit $status
