#!/bin/sh
# Runs the tour as the user nobody. The lab must work for any user, and CI runs as root, which hides permission errors.
set -eu

cd "$(dirname "$0")/.."
dir=$(mktemp -d /tmp/hl-ci.XXXXXX)
trap 'rm -rf "$dir"' EXIT
mkdir "$dir/bin" "$dir/tmp"
cp bin/hlctl bin/hl-agent bin/hl-controller bin/hl-lab "$dir/bin/"
chown -R 65534:65534 "$dir"
cd "$dir"
setpriv --reuid=65534 --regid=65534 --clear-groups env -i PATH="$PATH" HOME="$dir" TMPDIR="$dir/tmp" bin/hl-lab tour
