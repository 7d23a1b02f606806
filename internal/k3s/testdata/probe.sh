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
section unit-server 5 systemctl is-active k3s
section unit-agent 5 systemctl is-active k3s-agent
section files 5 ls -d /usr/local/bin/k3s /var/lib/rancher/k3s/server/db/etcd/member /var/lib/rancher/k3s/server/db/state.db /var/lib/rancher/k3s/agent/client-ca.crt /usr/local/bin/k3s-uninstall.sh /usr/local/bin/k3s-agent-uninstall.sh
section version 10 k3s --version
section token-sum 2 sh -c 'read -r t </etc/rancher/k3s/token; [ -n "$t" ] && [ "$t" = "${t#K10*::node:}" ] && printf %s "${t#K10*::*:}" | sha256sum'
section config 2 sh -c 'drop=1
while IFS= read -r line || [ -n "$line" ]; do
	case $line in
	\#*) continue ;;
	[A-Za-z]*:*)
		drop=
		case ${line%%:*} in *[Tt]oken*|*-[Ss]ecret*|*[Pp]assword*|*access-key*|*vpn-auth*|*datastore-endpoint*) drop=1 ;; esac ;;
	" "*|-*) ;;
	*) drop=1 ;;
	esac
	[ -n "$drop" ] || printf "%s\n" "$line"
done <"$1"
' sh /etc/rancher/k3s/config.yaml
section hostname 5 cat /proc/sys/kernel/hostname
section machine-id 5 cat /etc/machine-id
section addresses 5 ip -j addr
read -r boot </proc/sys/kernel/random/boot_id && printf '@@hl begin boot\n%s\n@@hl end boot 0\n' "$boot"
set -- 'x-homelab'
mark=$1
printf '@@hl begin mounts\n'
table=$(timeout -k 1 5 cat /etc/fstab)
code=$?
printf '%s\n' "$table" | while read -r device folder _ options _; do
	case ,$options, in *,"$mark",*)
		timeout -k 1 5 mountpoint -q "$folder"
		echo "$device $folder $?" ;;
	esac
done
printf '@@hl end mounts %s\n' "$code"
[ ! -e /var/lib/hl/guest-agent-pending ] || section guest-agent 5 tail -c 300 /var/lib/hl/guest-agent-pending
section cloud-init 5 cat /run/cloud-init/status.json
section cloud-init-result 5 cat /run/cloud-init/result.json
section cloud-init-files 5 ls -d /run/cloud-init/disabled /etc/cloud/cloud-init.disabled /etc/cloud /usr/bin/cloud-init /var/lib/cloud/instance/sem/config_ssh_authkey_fingerprints
set -- 'k3s' 'kubectl' 'get' 'nodes,persistentvolumes' '-o' 'json' '--show-managed-fields'
# The arguments are the command that lists the Nodes.
state=$(timeout -k 1 5 systemctl is-active k3s)
if [ "$state" = active ]; then
	section nodes 10 "$@" --request-timeout=8s
else
	printf '@@hl skip nodes k3s is not active here (%s)\n' "$state"
fi
exit 0
