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
set -- '/var/lib/rancher/k3s/server/db/etcd/name' '/var/lib/rancher/k3s/server/tls/etcd/server-ca.crt' '/var/lib/rancher/k3s/server/tls/etcd/client.crt' '/var/lib/rancher/k3s/server/tls/etcd/client.key' '/var/lib/rancher/k3s/server/db/etcd/member' '/var/lib/rancher/k3s/server/db/state.db'
name_file=$1 ca=$2 cert=$3 key=$4 member=$5 sqlite=$6
if [ -e "$sqlite" ] && [ ! -e "$member" ]; then
	section sqlite 2 ls "$sqlite"
	exit 0
fi
section name 2 cat "$name_file"
section ca 2 cat "$ca"
section cert 2 cat "$cert"
section key 2 cat "$key"
# Some releases have other names for these two files (k3s PR #4001 and issue #6816 differ).
# shellcheck disable=SC2154 # section sets code
if [ "$code" != 0 ]; then
	section other-cert 2 cat /var/lib/rancher/k3s/server/tls/etcd/server-client.crt
	section other-key 2 cat /var/lib/rancher/k3s/server/tls/etcd/server-client.key
fi
exit 0
