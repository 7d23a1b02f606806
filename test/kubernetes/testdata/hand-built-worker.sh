# Mounts the data disk of a guest, and joins the guest under a name with dots. Argument: the join token.
[ -d /run/channel ] || { echo "this script is only for a guest of the tests" >&2; exit 1; }

# A container has no udev to make the device file.
disk=/dev/disk/by-id/scsi-0QEMU_QEMU_HARDDISK_drive-scsi1
device=$(lsblk -npo NAME $disk)
cp -a $disk "$device"
mkfs.ext4 -q "$device"
mkdir /srv/media
echo "$device /srv/media ext4 defaults 0 2" >>/etc/fstab
mount /srv/media
echo photos >/srv/media/ledger

cd /run/site/shared/downloads || exit
install stand-in /usr/local/bin/k3s
install -D -t /var/lib/rancher/k3s/agent/images app.tar
INSTALL_K3S_SKIP_DOWNLOAD=true K3S_TOKEN=$1 K3S_URL=https://10.77.0.101:6443 K3S_KUBECONFIG_MODE=644 \
	sh install-stand-in.sh agent --node-name media.home.test
