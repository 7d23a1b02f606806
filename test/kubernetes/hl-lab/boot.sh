# Boots a VM's system disk as a container.
name=$1 disk=$2 mac=$3 channel=$4
mount -t proc proc /proc
group=$(cat /run/site/cgroup)
for tree in /sys/fs/cgroup /sys/fs/cgroup/systemd /sys/fs/cgroup/unified; do
	[ -e "$tree/cgroup.procs" ] || continue
	# The groups of the last boot are empty, and would confuse the next systemd.
	find "$tree/$group/$name" -depth -type d -delete 2>/dev/null || true
	mkdir -p "$tree/$group/$name"
	echo $$ >"$tree/$group/$name/cgroup.procs"
done

# containerd cannot keep its files on an overlay. Hard links do for /usr, whose files are replaced and never edited.
if [ ! -d "$disk" ]; then
	rm -rf "$disk.new"
	mkdir "$disk.new"
	find /run/site/lab/image -mindepth 1 -maxdepth 1 ! -name usr -exec cp -a -t "$disk.new" {} +
	cp -al /run/site/lab/image/usr "$disk.new"
	mv "$disk.new" "$disk"
fi
echo "$mac" >"$channel/mac"

# The kernel takes its time to remove the link of the last boot.
ip link delete "vb-$name" 2>/dev/null || true

export SYSTEMD_NSPAWN_LOCK=0
exec systemd-nspawn --quiet --directory="$disk" --machine="$name" --boot --kill-signal=SIGRTMIN+4 \
	--register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=pipe \
	--network-bridge=lan --system-call-filter='@keyring bpf' \
	--bind-ro=/run/site/shared:/run/site/shared --bind="$channel:/run/channel" --bind="$channel/disks:/dev/disk/by-id"
