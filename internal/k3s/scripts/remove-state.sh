# The argument has the patterns of the files to remove; see state.go.
# shellcheck disable=SC2046,SC2086,SC2154 # the patterns must expand, and kill-pods.sh sets data
state="$(grep -s '^/var/lib/rancher/k3s/server/manifests/' /var/lib/hl/k3s-files) $1"

# The file by which a probe sees that k3s has data goes last, so that an interrupted removal is repeated.
if kill_pods && finds_none find_mounts within $(readlink -m $state) && set_unit_aside && remove $state; then
	sync
	section uninstall 10 rm -f "$data/agent/client-ca.crt"
fi
