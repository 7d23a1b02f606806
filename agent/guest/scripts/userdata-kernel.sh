if ! modprobe br_netfilter && command -v dnf >/dev/null; then
	if ! dnf install -y "kernel-modules-extra-$(uname -r)"; then
		dnf install -y kernel-modules-extra && reboot && sleep 600
	fi
	modprobe br_netfilter
fi
modprobe overlay
sysctl --system || echo 'WARNING: not all kernel settings for k3s were made'
