# Updates and reboots guests without homelab: drain, install, reboot, wait for the Node, uncordon.
# Arguments: a soak such as 5s, which follows the rollout, or "none" to wait for neither; then the guests.
soak=$1
shift
kube() { kubectl --server="https://$server:6443" "$@"; }
field() { kube get node "$guest" -o "jsonpath={$1}"; }
for guest; do
	server=10.77.0.101
	[ "$guest" != server-1 ] || server=10.77.0.102
	boot=$(field .status.nodeInfo.bootID)
	kube drain "$guest" --ignore-daemonsets --delete-emptydir-data
	ssh -F none -i lab/pki/id_ed25519 -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null "debian@$(field '.status.addresses[0].address')" \
		'sudo apt-get -qq update && sudo apt-get -qq dist-upgrade && sudo systemd-run --no-block systemctl reboot'
	until now=$(field .status.nodeInfo.bootID) && [ "$now" != "$boot" ]; do sleep 1; done
	kube wait --for=condition=Ready --timeout=3m "node/$guest"
	kube uncordon "$guest"
	[ "$soak" != none ] || continue
	kube rollout status deployments --timeout=3m
	sleep "$soak"
done
