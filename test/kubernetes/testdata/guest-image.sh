# shellcheck shell=sh
# Makes the Debian that each new system disk starts from.
mkdir /run/site/lab/image
cd /run/site/lab/image || exit
tar -xf /run/site/shared/deps/kubernetes-guest.tar --exclude='./dev/*'

# The archive has the identity, the resolver and the repositories of the machine that made it.
rm -f etc/ssh/ssh_host_* etc/hostname etc/apt/sources.list.d/* var/lib/dbus/machine-id
: >etc/machine-id
ln -sf ../run/systemd/resolve/stub-resolv.conf etc/resolv.conf
echo 'deb [trusted=yes] file:/run/site/shared/repository ./' >etc/apt/sources.list
sh -eu /run/site/shared/scripts/publish.sh
dpkg --root=. --log=/dev/null --install /run/site/shared/repository/*.deb

cat >etc/cloud/cloud.cfg.d/99-container.cfg <<'END'
datasource_list: [NoCloud]
growpart: {mode: "off"}
resize_rootfs: false
apt: {preserve_sources_list: true}
system_info: {network: {renderers: [netplan]}}
END

# netplan matches an interface by its permanent MAC address, which a container's interface lacks.
mkdir -p etc/systemd/system/systemd-networkd.service.d
cat >etc/systemd/system/systemd-networkd.service.d/container.conf <<'END'
[Service]
ExecStartPre=-+/bin/sh -c 'sed -i s/^PermanentMACAddress=/MACAddress=/ /run/systemd/network/*.network'
END

# A container's blkid finds no device by itself.
cat >usr/local/sbin/blkid <<'END'
#!/bin/sh
drive=/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-cidata
case "$*" in
*LABEL=cidata* | *TYPE=iso9660*) [ -e $drive ] && echo $drive || exit 2 ;;
*) exec /usr/sbin/blkid "$@" ;;
esac
END
chmod +x usr/local/sbin/blkid

# A socket takes the place of the virtio port.
cat >etc/systemd/system/qemu-guest-agent.service <<'END'
[Service]
ExecStart=/usr/sbin/qemu-ga --method=unix-listen --path=/run/channel/qga.sock --block-rpcs=guest-fsfreeze-freeze,guest-fsfreeze-freeze-list,guest-fstrim,guest-set-time
[Install]
WantedBy=multi-user.target
END

# The kubelet manages no control groups here. As on a real Node, a container's group names its pod and its id.
cat >usr/local/sbin/runc-rootless <<'END'
#!/bin/sh
for id; do :; done
tree=/sys/fs/cgroup
[ ! -d $tree/systemd ] || tree=$tree/systemd
# The working directory is that of the pod's sandbox. runc derives the container's group from its own.
pod=$tree/kubepods/pod$(sed -n 's/.*cri.sandbox-uid":"\([^"]*\).*/\1/p' config.json 2>/dev/null)
case " $* " in
*" create "*)
	mkdir -p "$pod/runc" && echo $$ >"$pod/runc/cgroup.procs"
	# The programs of the add-ons are too large for an image, and a hostPath would change how homelab treats their pods.
	programs='{"destination":"/shared","type":"bind","source":"/run/site/shared","options":["rbind","ro"]}'
	[ ! -d /run/site/shared/add-ons ] || sed -i "s|\"mounts\":\[|&$programs,|" "../$id/config.json"
	;;
# With cgroup v1, runc lists no process here. A containerd that starts would then kill the container as leaked.
*" ps "*) [ ! -d "$pod/runc/$id" ] || exec echo "[$(paste -sd, "$pod/runc/$id/cgroup.procs")]" ;;
esac
exec /usr/sbin/runc --rootless=true "$@"
END
chmod +x usr/local/sbin/runc-rootless
cat >usr/local/sbin/prepare-container <<'END'
ip link set host0 name eth0 address "$(cat /run/channel/mac)"
ln -sf /dev/null /dev/kmsg
# A restore of files mounts a disk through FUSE and a loop device.
[ -e /dev/fuse ] || mknod /dev/fuse c 10 229
mknod /dev/loop-control c 10 237
for n in $(seq 0 63); do mknod /dev/loop$n b 7 $n; done
# The kubelet sets these, and gets plain files in their place.
for setting in vm/overcommit_memory vm/panic_on_oom kernel/panic kernel/panic_on_oops; do
	file=$(mktemp -p /run)
	echo 0 >"$file"
	mount --bind "$file" /proc/sys/$setting
done
[ ! -e /run/channel/meminfo ] || mount --bind /run/channel/meminfo /proc/meminfo
mount --make-rshared /
# In a container, systemd ignores the devices in /etc/fstab.
mount --all
END
cat >etc/systemd/system/prepare-container.service <<'END'
[Unit]
DefaultDependencies=no
Before=cloud-init-local.service systemd-networkd.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -eu /usr/local/sbin/prepare-container
[Install]
WantedBy=multi-user.target
END

systemctl --root="$PWD" --quiet enable systemd-networkd systemd-resolved qemu-guest-agent prepare-container
systemctl --root="$PWD" --quiet mask containerd console-getty apt-daily.timer apt-daily-upgrade.timer fstrim.timer
