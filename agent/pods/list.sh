# Prints the running containers, or nothing if there are none.
tasks=$1 mode=$2 unit=$3
data=/var/lib/rancher/k3s state=/run/k3s/containerd
[ -n "$(ls -A "$tasks" 2>/dev/null)" ] || exit 0

list() { timeout -k 1 15 k3s crictl --timeout 10s ps -o json; }

list && exit 0
[ "$mode" = start ] || exit 3

# containerd ends with k3s, but its containers run on. A new one finds them again.
systemctl is-active -q "$unit" || systemd-run --quiet --collect --unit "$unit" --setenv "PATH=$data/data/current/bin:$PATH" \
	-p KillMode=process -p 'Conflicts=k3s.service k3s-agent.service' -p 'Before=k3s.service k3s-agent.service' \
	$data/data/current/bin/containerd -c $data/agent/etc/containerd/config.toml -a $state/containerd.sock --state $state --root $data/agent/containerd || exit 3
deadline=$(($(date +%s) + 60))
until list; do
	if ! systemctl is-active -q "$unit" || [ "$(date +%s)" -ge $deadline ]; then exit 3; fi
	sleep 1
done
