# Copies the cloud-init drive to where cloud-init finds the same data without that drive.
# The arguments are the SHA-256 of the user-data and of the network data. An empty one accepts any content.
set -eu
seed=/var/lib/cloud/seed/nocloud
id=$(cat /var/lib/cloud/data/instance-id)
[ -n "$id" ] || { echo "cloud-init has no instance-id" >&2; exit 1; }
device=$(blkid -c /dev/null -l -t LABEL=cidata -o device) || { echo "the guest has no drive with the label cidata" >&2; exit 1; }

mkdir -p /var/lib/hl "$seed" /etc/cloud/cloud.cfg.d
umask 077
work=$(mktemp -d -p /run)
trap 'rm -rf "$work"' EXIT
mkdir "$work/drive"
mount -r "$device" "$work/drive"
trap 'umount "$work/drive" && rm -rf "$work"' EXIT

[ -z "$1" ] || [ "$(sha256sum <"$work/drive/user-data")" = "$1  -" ] || exit 3
[ -z "$2" ] || [ "$(sha256sum <"$work/drive/network-config")" = "$2  -" ] || exit 3

# copy FROM TO MODE replaces a file atomically, and only with a verified copy.
copy() {
	sum=$(sha256sum <"$1")
	cat "$1" >"$2.new"
	chmod "$3" "$2.new"
	sync "$2.new"
	[ "$(sha256sum <"$2.new")" = "$sum" ] || { echo "$2.new differs from its source" >&2; exit 1; }
	mv "$2.new" "$2"
	sync "${2%/*}"
}

copy "$work/drive/user-data" /var/lib/hl/user-data 600
copy "$work/drive/network-config" "$seed/network-config" 600
[ ! -e "$work/drive/vendor-data" ] || copy "$work/drive/vendor-data" "$seed/vendor-data" 600

# With the instance-id in the seed folder, cloud-init would trust its cache and ignore a drive that is inserted later.
cat >"$work/config" <<END
datasource:
  NoCloud:
    meta-data: {instance-id: "$id"}
    user-data: "#include\\nfile:///var/lib/hl/user-data\\n"
END
copy "$work/config" /etc/cloud/cloud.cfg.d/91-hl-seed.cfg 644

# These two files only make ds-identify enable cloud-init.
echo '{}' >"$work/meta-data"
copy /dev/null "$seed/user-data" 600
copy "$work/meta-data" "$seed/meta-data" 600
