# The argument is the virtual IP. A kube-vip that stops removes the address seconds before another one adds it. A frozen
# kube-vip keeps the address while its lease expires, and no longer announces it.
vip=$1

setting() { tr '\0' '\n' <"/proc/$pid/environ" | sed -n "s/^$1=//p"; }

holder() {
	timeout -k 1 5 k3s kubectl -n "$(setting cp_namespace)" get lease "$(setting vip_leasename)" -o 'jsonpath={.spec.holderIdentity}'
}

await_other_holder() {
	deadline=$(($(date +%s) + 20))
	while [ "$(date +%s)" -lt "$deadline" ]; do
		sleep 1
		next=$(holder) && [ -n "$next" ] && [ "$next" != "$own" ] && return 0
	done
	echo "no other server has acquired the lease" >&2
	return 1
}

for pid in $(pgrep -x kube-vip); do
	[ "$(setting address)" = "$vip" ] || continue
	own=$(setting vip_nodename)
	current=$(holder) || exit 1
	[ "$current" = "$own" ] || continue

	trap 'kill -CONT "$pid" 2>/dev/null' EXIT
	trap 'exit 1' HUP INT PIPE TERM
	kill -STOP "$pid"
	await_other_holder || exit 1
	sleep 1 # for the requests that are under way

	# If it ran again, it would announce the address once more. The kubelet starts a new one.
	kill -KILL "$pid"
	ip -o addr show to "$vip" | while read -r _ device _ address _; do ip addr del "$address" dev "$device"; done
done
exit 0
