#!/bin/sh
# Creates the GitHub release of the tag at HEAD, from what make dist-all built. The tag must
# be pushed, and gh logged in. VERSION chooses among several tags. make publish calls it.
set -eu

cd "$(dirname "$0")/../.."
refuse() {
	echo "not published: $*" >&2
	exit 1
}

changes=$(git status --porcelain)
[ -z "$changes" ] || refuse "the checkout has changes; see: git status"
tag=${VERSION:-$(git describe --tags --always)}
git tag --points-at HEAD --list 'v[0-9]*' | grep -qxF "$tag" ||
	refuse "$tag is not a version tag at HEAD; create one: git tag -a vX.Y.Z"

# make dist-all empties dist/ first, and writes SHA256SUMS last. No other target builds for macOS.
version=$(deploy/packages/version.sh "$tag" "$(TZ=UTC git log -1 --format=%cd --date=format-local:%Y%m%d.%H%M%S)")
grep -qsF "  hlctl_${version}_darwin_arm64.tar.gz" dist/SHA256SUMS ||
	refuse "dist/ does not hold all platforms of $tag; build them: make dist-all"
(cd dist && sha256sum --check --quiet SHA256SUMS) ||
	refuse "dist/ has changed since it was built; build it again: make dist-all"

set -- --verify-tag --title "$tag" --generate-notes
case $version in *~*) set -- "$@" --prerelease ;; esac
# A release has no folders. Man pages and completions are in the packages.
while read -r _ file; do
	case $file in */*) ;; *) set -- "$@" "dist/$file" ;; esac
done <dist/SHA256SUMS
gh release create "$tag" "$@" dist/SHA256SUMS
