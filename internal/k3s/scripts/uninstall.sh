uninstall=$1
storage=/var/lib/rancher/k3s/storage aside=/var/lib/rancher/hl-storage
code=0
if mountpoint -q $storage; then
	section killall 60 k3s-killall.sh
	section aside 20 umount $storage
elif [ -d $storage ]; then
	section aside 20 mv -T $storage $aside
fi
if [ "$code" = 0 ]; then
	section uninstall 120 "$uninstall"
	rm -rf /var/lib/hl/k3s-before
fi
