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
set -- 'v1.35.0+k3s1' 'server' 'k3s' '600' '' 'script' '' 'sh /var/lib/hl/k3s-install.sh'
version=$1 role=$2 unit=$3 seconds=$4 skip=$5 start=$6 releases=$7 install=$8
storage=/var/lib/rancher/k3s/storage aside=/var/lib/rancher/hl-storage

unset K3S_URL K3S_TOKEN K3S_TOKEN_FILE K3S_AGENT_TOKEN K3S_CONFIG_FILE
unset INSTALL_K3S_COMMIT INSTALL_K3S_PR INSTALL_K3S_CHANNEL INSTALL_K3S_NAME INSTALL_K3S_SKIP_START INSTALL_K3S_SKIP_ENABLE
export INSTALL_K3S_VERSION="$version" INSTALL_K3S_EXEC="$role" INSTALL_K3S_FORCE_RESTART=true
[ -z "$skip" ] || export INSTALL_K3S_SKIP_DOWNLOAD="$skip"
# Older install scripts read the first variable, newer ones the second (k3s#13367).
[ -z "$releases" ] || export GITHUB_URL="$releases" INSTALL_K3S_ARTIFACT_URL="$releases/download"
[ "$start" = script ] || export INSTALL_K3S_SKIP_START=true

# Bring back the volumes of pods that an agent of an earlier release has put aside.
if grep -qs "[[:space:]]${storage}[[:space:]]" /etc/fstab; then
	mountpoint -q $storage || { mkdir -p $storage && mount $storage; }
elif [ -d $aside ] && [ ! -e $storage ]; then
	mkdir -p /var/lib/rancher/k3s && mv -T $aside $storage
fi

# Ignore messages of earlier attempts. The journal survives even an uninstall.
since=$(date +%s)
if [ "$start" = systemctl ]; then
	section install "$seconds" sh -c "$install && systemctl restart $unit"
else
	section install "$seconds" sh -c "$install"
fi
section unit 5 systemctl is-active "$unit"
section journal 10 journalctl -u "$unit" --since "@$since" -n 200 --no-pager -o cat
exit 0
