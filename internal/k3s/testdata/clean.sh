export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin
code=0
section() {
	name=$1
	limit=$2
	shift 2
	printf '@@hl begin %s\n' "$name"
	timeout -k 1 "$limit" "$@" 2>&1
	code=$?
	printf '\n@@hl end %s %s\n' "$name" "$code"
}
set -- 'k3s-agent'
unit=$1
section stop 60 systemctl stop "$unit"
# shellcheck disable=SC2154 # section sets code
if [ "$code" != 0 ]; then
	section kill 10 systemctl kill --signal=KILL "$unit"
	section again 20 systemctl stop "$unit"
fi
section disable 20 systemctl disable "$unit"
section unit 5 systemctl is-active "$unit"
set -- '/usr/local/bin/k3s-agent-uninstall.sh'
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
section files 5 ls -d /usr/local/bin/k3s /var/lib/rancher/k3s/server/db/etcd/member /var/lib/rancher/k3s/server/db/state.db /var/lib/rancher/k3s/agent/client-ca.crt /etc/rancher/node/password /usr/local/bin/k3s-uninstall.sh /usr/local/bin/k3s-agent-uninstall.sh
exit 0
