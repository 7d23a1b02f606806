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
