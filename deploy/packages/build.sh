#!/bin/sh
# Builds into dist/ what this machine and its Proxmox VE hosts need: hlctl, its
# archive, packages, completions, man pages and SHA256SUMS. With "all" it builds all that
# is released, for every platform, with a bill of materials of each program. make dist and
# make dist-all call it.
#
# With "install" it builds into bin/install/ only what make install needs. That part also runs
# on macOS, so it may use only the programs and options that macOS ships.
#
# The build is reproducible: timestamps come from the commit, paths are trimmed, lists
# are sorted, and nothing depends on the build machine.
set -eu

cd "$(dirname "$0")/../.."
mode=${1:-dist}
out=dist
module=github.com/homeiac/homelab
version=${VERSION:?is set by make dist}
system=$(uname -s)
export CGO_ENABLED=0 LC_ALL=C TZ=UTC GOFLAGS=-buildvcs=false
umask 022

if [ "$mode" = install ]; then
	out=bin/install
elif [ "$system" != Linux ]; then
	echo "The files of a release can only be built on Linux. To install hlctl on this machine: make install" >&2
	exit 1
fi

# commit_time FORMAT prints the time of the commit. In an archive of the source, the files have that time.
commit_time() {
	git log -1 --format=%cd --date="format-local:$1" 2>/dev/null || date -r go.mod "+$1"
}
export SOURCE_DATE_EPOCH="${SOURCE_DATE_EPOCH:-$(commit_time %s)}"
file_time=$(commit_time %Y%m%d%H%M.%S)

deb_version=$(deploy/packages/version.sh "$version" "$(commit_time %Y%m%d.%H%M%S)")
export DEB_VERSION="$deb_version"

this=$(go env GOHOSTOS)/$(go env GOHOSTARCH)
hosts=amd64 machines=$this # Proxmox VE runs on amd64 only
if [ "$mode" = all ]; then
	hosts='amd64 arm64' machines='linux/amd64 linux/arm64 darwin/amd64 darwin/arm64'
fi

rm -rf "$out"
mkdir -p "$out"
stage=$(mktemp -d)
trap 'rm -rf "$stage"' EXIT

# start COMMAND... runs in the background; finish waits for all, and fails if one did.
started=
start() {
	"$@" &
	started="$started $!"
}
finish() {
	failed=0
	for job in $started; do
		wait "$job" || failed=1
	done
	started=
	[ $failed = 0 ]
}

# build OS/ARCH [FLAG...] PACKAGE... builds programs into a folder of the platform.
sums=
build() {
	platform=$1
	shift
	mkdir -p "$stage/$platform"
	GOOS=${platform%/*} GOARCH=${platform#*/} go build -trimpath -tags grpcnotrace -o "$stage/$platform/" \
		-ldflags "-s -w -X $module/internal/sys/version.version=$version ${sums:+-X $module/internal/sys/version.packages=$sums}" "$@"
}

# Generate the manual with builds that include the generator. The default paths in the
# manual must not depend on the user who builds it.
echo "building the manual"
documented=./cli/hlctl
# The daemons run only on Linux. A package that is built elsewhere has no manual for them.
[ "$system" != Linux ] || documented="$documented ./agent/hl-agent ./controller/hl-controller"
# shellcheck disable=SC2086 # a list of packages
build "$this" -tags manual $documented
for program in $documented; do
	HOME='~' XDG_CONFIG_HOME='' "$stage/$this/${program##*/}" manual "$out"
done

# share NAME fills a package's /usr/share.
share() {
	root=$stage/$1
	rm -rf "$root"
	mkdir -p "$root/doc/$1" "$root/lintian/overrides" "$root/bash-completion/completions" \
		"$root/zsh/vendor-completions" "$root/fish/vendor_completions.d"
	cp deploy/packages/copyright "$root/doc/$1/copyright"
	printf '%s (%s) unstable; urgency=medium\n\n  * Built from %s; what changed is in its log.\n\n -- homelab maintainers <maintainers@users.noreply.github.com>  %s\n' \
		"$1" "$deb_version" "$version" "$(commit_time '%a, %d %b %Y %H:%M:%S +0000')" | gzip -9n >"$root/doc/$1/changelog.gz"
	cp "deploy/packages/$1.lintian" "$root/lintian/overrides/$1"
	case $1 in
	hlctl) programs=hlctl section=1 ;;
	*) programs='hl-agent hl-controller' section=8 ;;
	esac
	mkdir -p "$root/man/man$section"
	for p in $programs; do
		[ -e "$out/man/$p.$section" ] || continue
		cp "$out/completions/$p.bash" "$root/bash-completion/completions/$p"
		cp "$out/completions/_$p" "$root/zsh/vendor-completions/_$p"
		cp "$out/completions/$p.fish" "$root/fish/vendor_completions.d/$p.fish"
		for page in "$out/man/$p.$section" "$out/man/$p"-*".$section"; do
			[ -e "$page" ] && gzip -9nc "$page" >"$root/man/man$section/${page##*/}.gz"
		done
	done
	find "$root" -type d -empty -delete
	find "$root" -exec touch -t "$file_time" {} +
}

# package NAME ARCH
package() {
	ARCH=$2 STAGE=$stage bin/nfpm package --config "deploy/packages/$1.yaml" --packager deb --target "$out/$1_${deb_version}_$2.deb" >/dev/null
}

# checksums FILE... uses shasum on macOS, which has sha256sum only in its newest versions.
checksums() {
	case $system in
	Darwin) shasum -a 256 "$@" ;;
	*) sha256sum "$@" ;;
	esac
}

# archive OS/ARCH packs hlctl with the package for the hosts beside it.
archive() {
	name=hlctl_${deb_version}_${1%/*}_${1#*/}
	mkdir "$stage/$name"
	cp "$stage/$1/hlctl" "$out/$for_hosts" LICENSE "$stage/$name/"
	tar -C "$stage" -cf "$out/$name.tar" --format=gnu --sort=name --mtime="@$SOURCE_DATE_EPOCH" \
		--owner=0 --group=0 --numeric-owner --mode=u=rwX,go=rX "$name"
	gzip -n "$out/$name.tar"
}

echo "building agent and controller for $hosts"
share homelab
for arch in $hosts; do
	start build "linux/$arch" ./agent/hl-agent ./controller/hl-controller
done
finish
for arch in $hosts; do
	for program in hl-agent hl-controller; do
		cp "$stage/linux/$arch/$program" "$out/$program-linux-$arch"
	done
	start package homelab "$arch"
done
finish

# hlctl comes with the package that it installs on hosts, and knows it by its checksum.
for_hosts=homelab_${deb_version}_amd64.deb
sums=$(cd "$out" && checksums homelab_*.deb | awk '{ printf "%s%s=%s", sep, $2, $1; sep = "," }')
: "${sums:?the package has no checksum}"
echo "building hlctl for $machines"
for machine in $machines; do
	start build "$machine" ./cli/hlctl
done
finish
for machine in $machines; do
	cp "$stage/$machine/hlctl" "$out/hlctl-${machine%/*}-${machine#*/}"
done
[ "$mode" != install ] || exit 0

share hlctl
mkdir "$stage/hlctl/homelab"
cp "$out/$for_hosts" "$stage/hlctl/homelab/"
touch -t "$file_time" "$stage/hlctl/homelab/$for_hosts" "$stage/hlctl/homelab" "$stage/hlctl"
for machine in $machines; do
	start archive "$machine"
	case $machine in linux/*) start package hlctl "${machine#*/}" ;; esac
done
finish

# List the modules in the built programs. go.mod also has modules that only tests use.
if [ "$mode" = all ]; then
	for program in hlctl hl-agent hl-controller; do
		bin/cyclonedx-gomod bin -json -std -noserial -notimestamp -version "$version" -output "$out/$program.cdx.json" "$out/$program-linux-amd64" 2>"$stage/log" ||
			{ cat "$stage/log" >&2; exit 1; }
	done
fi

(cd "$out" && find . -type f ! -name SHA256SUMS | sed 's|^\./||' | sort | xargs sha256sum >"$stage/SHA256SUMS" && mv "$stage/SHA256SUMS" .)
chmod 644 "$out/SHA256SUMS"
echo "dist/: $(wc -l <"$out/SHA256SUMS") files of $version, packages $deb_version"
