#!/bin/sh
# Fetches axe-core (MPL-2.0) from npm into bin/axe.min.js, for the browser tests. It does
# nothing if that file has the right checksum. make test-deps calls it.
set -eu

version=4.14.2
sha256=4f9b0b180ddb9182920e95d5ae9cf1c4d55b71b9ceacf1d1cf42b06b13de7e34

cd "$(dirname "$0")/.."
matches() { echo "$sha256  $1" | sha256sum --check --status 2>/dev/null; }
if matches bin/axe.min.js; then
	exit 0
fi

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
npm pack --loglevel error --pack-destination "$work" "axe-core@$version" >/dev/null
tar xzf "$work"/*.tgz -C "$work" package/axe.min.js
if ! matches "$work/package/axe.min.js"; then
	echo "axe.min.js of axe-core $version does not have the SHA-256 $sha256" >&2
	exit 1
fi
mkdir -p bin
cp "$work/package/axe.min.js" bin/axe.min.js
