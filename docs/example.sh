#!/bin/sh
# Writes the examples of README.md from a lab with one host and a NAS: the Spec, what hlctl prints, and the picture.
# Needs the programs of make build, and Chromium.
set -eu
cd "$(dirname "$0")/.."
bin=$PWD/bin
tmp=$(mktemp -d)
lab=$tmp/lab
dashboard=
trap '[ -z "$dashboard" ] || kill "$dashboard"; "$bin/hl-lab" down --dir "$lab"; rm -rf "$tmp"' EXIT

hlctl() { (cd "$tmp" && exec "$bin/hlctl" --config "$lab/hlctl.yaml" "$@"); }
fault() { "$bin/hl-lab" fault --dir "$lab" "$@"; }
create_object() { echo "$1" | hlctl exec -i server -- k3s kubectl create -f -; }

# write NAME LANGUAGE puts its input into the README, below the comment that ends with NAME.
write() {
	{
		echo '```'"$2"
		sed "s/$net\./192.0.2./g"
		echo '```'
	} >"$tmp/block"
	awk -v start="docs/example.sh writes $1" -v file="$tmp/block" '
		index($0, start) { print; while ((getline line < file) > 0) print line; skip = 1; next }
		/^<!-- end -->/ { skip = 0 }
		!skip { print }
	' README.md >"$tmp/README.md"
	cat "$tmp/README.md" >README.md
}

# show PATTERN ARGUMENT... runs hlctl, and prints the lines that match and their continuations, with "..." for the others.
# The question that a terminal would ask follows the summary of the plan.
show() {
	pattern=$1
	shift
	hlctl "$@" --yes >"$tmp/output" 2>"$tmp/progress"
	echo "\$ hlctl $*"
	awk -v pattern="$pattern" '
		/^[0-9]+ (to|guest with) / { print; print "Do it? [y/N] y"; omitted = 0; next }
		$0 ~ pattern || (!omitted && /^                /) { print; omitted = 0; next }
		NF && !omitted { print "..."; omitted = 1 }
	' "$tmp/output"
}

"$bin/hl-lab" up --dir "$lab" --hosts 1 --layout lvm --detach >"$tmp/ready" 2>&1
net=$(sed -n 's/.*"net": "\(.*\)".*/\1/p' "$lab/lab.json")
ssh -n -F "$lab/hosts.ssh_config" "root@$net.1" pvesm add nfs nas --server "$net.60" --export /backup --content backup

cat >"$tmp/homelab.yaml" <<SPEC
apiVersion: homelab/v1
name: home
networks:
  lan: {range: $net.20-$net.49}  # free addresses of your LAN
guests:
  server:
    k3s: {role: server}
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
  worker:
    k3s: {role: agent}
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
backups:
  storage: nas  # your backup storage in Proxmox
SPEC
hlctl apply -f homelab.yaml --yes
write 'the Spec' yaml <"$tmp/homelab.yaml"

# The lab has no provisioner, so each application gets its volume by hand.
on_worker='{required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker]}]}]}}'
storage=/var/lib/rancher/k3s/storage
for app in photos recipes; do
	hlctl exec worker -- sh -c "mkdir $storage/$app && echo sunset >$storage/$app/beach.jpg"
	create_object "{apiVersion: v1, kind: PersistentVolume, metadata: {name: $app},
  spec: {claimRef: {namespace: default, name: $app}, local: {path: $storage/$app}, nodeAffinity: $on_worker}}"
	create_object "{kind: Deployment, metadata: {name: $app}, spec: {replicas: 1, template: {metadata: {labels: {app: $app}},
  spec: {volumes: [{name: files, persistentVolumeClaim: {claimName: $app}}], containers: [{name: web}]}}}}"
done
hlctl volumes
hlctl backup create
hlctl volumes test --yes

fault updates pve1 kernel
fault updates server plain
fault updates worker plain
show '^pve1$|^[a-z, ]+ on pve1$|~ update|  reboot  |only server|^[a-z0-9]+ +updated and re[a-z]+$' update --hosts >"$tmp/shown"
write 'the update' console <"$tmp/shown"

hlctl exec worker -- rm $storage/photos/beach.jpg
show '^worker  [of]|^ +(copy|~ restore)' volumes restore default/photos/beach.jpg >"$tmp/shown"
write 'the restore' console <"$tmp/shown"

"$bin/hlctl" --config "$lab/hlctl.yaml" dashboard --no-browser >"$tmp/dashboard" 2>&1 &
dashboard=$!
until url=$(grep -o 'http://[^ ]*' "$tmp/dashboard"); do
	kill -0 "$dashboard"
	sleep 1
done
set -- --headless --disable-gpu --no-first-run --disable-background-networking --disable-component-update --hide-scrollbars
[ "$(id -u)" != 0 ] || set -- "$@" --no-sandbox
chromium "$@" --user-data-dir="$tmp/browser" --window-size=1200,465 --timeout=4000 --screenshot=docs/images/overview.png "$url"
