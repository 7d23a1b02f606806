id=$1 snapshot=$2 token_file=$3 id_file=$4
K3S_TOKEN=$(cat "$token_file") || exit 1
export K3S_TOKEN
rm -f /var/lib/rancher/k3s/server/db/reset-flag || exit 1
# k3s can exit with 0 after an error, so only its message proves the reset. The setting log would send that only to a file.
log=$(timeout -k 5 600 k3s server --cluster-reset --etcd-s3=false --alsologtostderr=true --cluster-reset-restore-path="$snapshot" 2>&1)
case $?:$log in
0:*"membership has been reset"*) ;;
*)
	printf '%s\n' "$log" >&2
	exit 1
	;;
esac
sync && printf %s "$id" >"$id_file" && rm -f "$snapshot"
