#!/bin/sh
# Installs the missing test dependencies other than Go: Debian packages on this machine, and the rest in bin/.
# Debian starts the services of Prometheus and Mosquitto, so use a machine or container that is meant for tests.
set -eu

cd "$(dirname "$0")/.."
deps=$PWD/bin/deps
mkdir -p "$deps/bin"

needs() {
	command -v "$1" >/dev/null || { echo "make test-deps needs $1 on PATH" >&2; exit 1; }
}
[ "$(id -u)" = 0 ] || { echo "make test-deps installs packages, so it must run as root" >&2; exit 1; }
needs apt-get

# debian PACKAGE... installs packages on this machine.
debian() {
	missing=
	for package; do
		[ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || missing="$missing $package"
	done
	[ -n "$missing" ] || return 0
	echo "installing$missing"
	apt-get -qq update
	# shellcheck disable=SC2086 # a list of words
	DEBIAN_FRONTEND=noninteractive apt-get -qq install --no-install-recommends $missing >/dev/null
}

# conda PACKAGE PROGRAM installs a program of conda-forge. Each has a folder of its own, so their libraries need not agree.
conda() {
	[ ! -x "$deps/bin/$2" ] || return 0
	needs micromamba
	echo "installing $1"
	micromamba create --quiet --yes --prefix "$deps/$1" --channel conda-forge "$1" >/dev/null
	ln -sf "../$1/bin/$2" "$deps/bin/"
}

guest_image() {
	# The second test replaces an image from before it had netplan.
	if [ ! -f "$deps/kubernetes-guest.tar" ] || ! tar -tf "$deps/kubernetes-guest.tar" ./usr/sbin/netplan >/dev/null 2>&1; then
		echo "fetching a Debian with cloud-init and containerd"
		mmdebstrap --quiet --mode=root --variant=apt --format=tar \
			--include=systemd,systemd-sysv,dbus,openssh-server,sudo,cloud-init,qemu-guest-agent,curl,e2fsprogs,procps,iproute2,iptables \
			--include=containerd,runc,containernetworking-plugins,netplan.io,systemd-resolved trixie "$deps/kubernetes-guest.part"
		mv "$deps/kubernetes-guest.part" "$deps/kubernetes-guest.tar"
	fi
}

# make e2e-kubernetes needs only this: the guests' image, the add-ons, and the two versions that test/kubernetes/cluster_test.go names.
if [ "${1:-}" = kubernetes ]; then
	debian busybox-static iproute2 iptables mmdebstrap mount openssh-client systemd-container zstd
	guest_image
	conda coredns coredns
	conda traefik traefik
	for version in 1.34.0 1.34.3; do
		[ ! -x "$deps/kubernetes-$version/bin/kube-apiserver" ] || continue
		needs micromamba
		echo "installing Kubernetes $version"
		micromamba create --quiet --yes --prefix "$deps/kubernetes-$version" --channel conda-forge \
			"kubernetes-server=$version" "kubernetes-client=$version" >/dev/null
	done
	exit 0
fi

debian bzip2 chromium fdisk gcc iproute2 libc6-dev lintian lzop mmdebstrap mosquitto mosquitto-clients mount openssh-client \
	perl procps prometheus python3 qemu-user-static shellcheck systemd systemd-container xz-utils zstd

# The base image for the tests with systemd and for the tests of the .deb.
if [ ! -f "$deps/debian.tar" ]; then
	echo "fetching a small Debian"
	mmdebstrap --quiet --mode=root --variant=essential --format=tar --include=systemd,systemd-sysv,openssh-server,iproute2 \
		bookworm "$deps/debian.part"
	mv "$deps/debian.part" "$deps/debian.tar"
fi

# Only make release-check needs this image. It is Debian 13, like Proxmox VE 9.
if [ "${1:-}" = release-check ] && [ ! -f "$deps/shutdown.tar" ]; then
	echo "fetching a Debian with NUT and containerd"
	mmdebstrap --quiet --mode=root --variant=essential --format=tar \
		--include=systemd,systemd-sysv,dbus,iproute2,iptables,containerd,runc,busybox-static,nut-server,nut-client trixie "$deps/shutdown.part"
	mv "$deps/shutdown.part" "$deps/shutdown.tar"
fi

# The node image for the test of the pod network. Only make release-check runs that test.
if [ "${1:-}" = release-check ] && [ ! -f "$deps/pods.tar" ]; then
	echo "fetching a Debian with containerd and CNI plugins"
	mmdebstrap --quiet --mode=root --variant=essential --format=tar \
		--include=systemd,systemd-sysv,dbus,iproute2,iptables,containerd,runc,busybox-static,containernetworking-plugins trixie "$deps/pods.part"
	mv "$deps/pods.part" "$deps/pods.tar"
fi

# The base image for the update tests, which only make release-check runs. DKMS is unpacked, not
# installed: it builds nothing here, and would bring a compiler.
if [ "${1:-}" = release-check ] && [ ! -f "$deps/debian-updates.tar" ]; then
	echo "fetching a Debian with apt, dnf, DKMS and corosync"
	# shellcheck disable=SC2016 # mmdebstrap runs the hook
	mmdebstrap --quiet --mode=root --variant=apt --format=tar \
		--include=systemd,systemd-sysv,dbus,openssh-server,iproute2,dnf,dnf-plugins-core,createrepo-c,rpm,corosync,corosync-qdevice,corosync-qnetd \
		--customize-hook='cd "$1" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq download dkms &&
			dpkg-deb --fsys-tarfile dkms_*.deb | tar -x --keep-directory-symlink && rm dkms_*.deb' \
		bookworm "$deps/debian-updates.part"
	mv "$deps/debian-updates.part" "$deps/debian-updates.tar"
fi

conda actionlint actionlint
conda etcd etcd
conda kubernetes-client kubectl
conda kubernetes-helm helm
conda kubernetes-server kube-apiserver
conda seaweedfs weed
[ "${1:-}" != release-check ] || conda coredns coredns

needs npm
test/fetch-axe.sh

[ "${1:-}" != release-check ] || guest_image
