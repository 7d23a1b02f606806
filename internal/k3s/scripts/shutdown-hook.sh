# From homelab. systemd runs this before each start of k3s. It writes two files, with which a shutdown ends
# applications before their storage. It removes both if you have a shutdownGracePeriod or
# shutdownGracePeriodByPodPriority of your own, because the kubelet does not start with both.
export LC_ALL=C PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin:/opt/bin
folder=/var/lib/rancher/k3s/agent/etc/kubelet.conf.d
kubelet_file=$folder/50-homelab.conf
# The last name wins. unattended-upgrades sets 30 s, and the kubelet then does not delay a shutdown at all.
logind_file=/etc/systemd/logind.conf.d/zz-homelab.conf

# Longhorn has the priority 1000000000, and Kubernetes's critical pods start at 2000000000.
kubelet_text='apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
shutdownGracePeriodByPodPriority:
- {priority: 0, shutdownGracePeriodSeconds: 30}
- {priority: 1000000000, shutdownGracePeriodSeconds: 10}
- {priority: 2000000000, shutdownGracePeriodSeconds: 10}'
logind_text='[Login]
InhibitDelayMaxSec=50'

reads_folder() {
	minor=$(k3s --version | sed -n 's/^k3s version v1\.\([0-9]*\)\..*/\1/p')
	[ "${minor:-0}" -ge 32 ]
}

k3s_settings() {
	grep -hsv '^[[:space:]]*#' /etc/rancher/k3s/config.yaml /etc/rancher/k3s/config.yaml.d/* \
		/etc/systemd/system/k3s*.service /etc/systemd/system/k3s*.service.d/*.conf
}

# kubelet_settings prints the user's files in the folder, and those that k3s is about to copy there for a kubelet-arg.
kubelet_settings() {
	for place in $folder $(k3s_settings | grep -oE "config(-dir)?=[\"']?/[^]\"', ]+" | cut -d = -f 2- | tr -d "\"'"); do
		for file in "$place" "$place"/*.conf "$place"/*/*.conf; do
			case $file in
			*/00-k3s-defaults.conf | */50-homelab.conf) ;;
			*) [ ! -f "$file" ] || grep -hv '^[[:space:]]*#' "$file" ;;
			esac
		done
	done
}

# The kubelet also refuses our file while its feature is switched off.
has_own_setting() {
	{ k3s_settings; kubelet_settings; } | grep -qE 'shutdownGracePeriod|(GracefulNodeShutdown[A-Za-z]*|AllBeta)"?[=:] *false'
}

# write succeeds if it has changed the file.
write() {
	[ "$(cat "$1" 2>/dev/null)" != "$2" ] && mkdir -p "${1%/*}" && printf '%s\n' "$2" >"$1.hl-new" && mv -f "$1.hl-new" "$1"
}

reload_logind() { systemctl kill --signal=HUP systemd-logind 2>/dev/null; }

if reads_folder && ! has_own_setting; then
	write $kubelet_file "$kubelet_text"
	if write $logind_file "$logind_text"; then reload_logind; fi
else
	rm -f $kubelet_file
	if [ -e $logind_file ]; then rm -f $logind_file && reload_logind; fi
fi
exit 0
