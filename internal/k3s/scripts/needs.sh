# shellcheck disable=SC2154 # find-units.sh and k3sChecks set the variables
section space 5 df -P / /var/lib/rancher
section time 2 date +%s
# k3s renews the kubelet's certificate at each start, and a server's only near their end. They are named, because
# no restart would renew one that an earlier version or role has left behind.
set -- /var/lib/rancher/k3s/agent/client-kubelet.crt
if [ -e "/etc/systemd/system/$server_unit.service" ]; then
	for leaf in serving-kube-apiserver client-kube-apiserver client-admin client-supervisor client-auth-proxy \
		client-controller client-scheduler client-k3s-cloud-controller etcd/client etcd/server-client etcd/peer-server-client; do
		set -- "$@" /var/lib/rancher/k3s/server/tls/$leaf.crt
	done
fi
section certificate 2 cat "$@"

# The arguments are a unit, and the exit code of systemctl is-active for that unit. A code from 124 is a timeout.
check_unit() {
	if [ "$2" = 0 ]; then
		section kill-mode 2 systemctl show -p KillMode --value "$1"
	elif [ "$2" -lt 124 ] && [ -e "/etc/systemd/system/$1.service" ]; then
		section restarts 2 systemctl show -p NRestarts --value "$1"
		section log 5 journalctl -u "$1" -n 100 --no-pager -o cat
	fi
}
check_unit "$server_unit" "$server_code"
check_unit "$agent_unit" "$agent_code"
