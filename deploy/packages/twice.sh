#!/bin/sh
# Builds dist or dist-all of the commit in two folders with different names, compares all files, and tests what was
# built (test/dist_test.go, test/e2e/installations_test.go). Further arguments are for go test.
set -eu

target=${1:?usage: deploy/packages/twice.sh dist|dist-all [FLAG...]}
shift
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
commit=$(git rev-parse HEAD)
for folder in one the-other/further-down; do
	git clone -q --no-hardlinks . "$work/$folder"
	git -C "$work/$folder" checkout -q "$commit"
	mkdir -p "$work/$folder/bin"
	cp -a bin/nfpm bin/.nfpm-* "$work/$folder/bin/"
	[ "$target" = dist ] || cp -a bin/cyclonedx-gomod bin/.cyclonedx-gomod-* "$work/$folder/bin/"
	make -C "$work/$folder" --no-print-directory "$target"
done
diff -r "$work/one/dist" "$work/the-other/further-down/dist"
echo "both are the same"
# One package after the other, because both run make install in the checkout.
HOMELAB_DIST=$work/one/dist HOMELAB_DIST_TARGET=$target HOMELAB_CHECKOUT=$work/the-other/further-down \
	test/run.sh "$target" --format testname --packages './test ./test/e2e' -- \
	-tags grpcnotrace,dist,e2e -vet=off -p 1 -count 1 -timeout 30m -run '^TestDist' "$@"
