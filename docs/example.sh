#!/bin/sh
# Writes the example at the top of README.md: a short Spec, and what hlctl prints for it in a lab of three hosts.
# Needs the programs of make build.
set -eu
cd "$(dirname "$0")/.."
bin=$PWD/bin
tmp=$(mktemp -d)
trap '"$bin/hl-lab" down --dir "$tmp/lab"; rm -rf "$tmp"' EXIT
"$bin/hl-lab" up --dir "$tmp/lab" --hosts 3 --layout lvm --learner-tick 500ms --detach >"$tmp/ready" 2>&1
net=$(sed -n 's/.*"net": "\(.*\)".*/\1/p' "$tmp/lab/lab.json")
cat >"$tmp/homelab.yaml" <<SPEC
apiVersion: homelab/v1
name: home
networks:
  lan: {range: $net.20-$net.49}
guests:
  server:
    count: 3
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]  # for persistent volumes
    k3s: {role: server}
  worker:
    count: 3
    memory: 8GiB
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
    k3s: {role: agent}
SPEC

apply() {
	echo '$ hlctl apply -f homelab.yaml'
	(cd "$tmp" && "$bin/hlctl" --config lab/hlctl.yaml apply -f homelab.yaml --yes)
}
apply >"$tmp/first"
apply >"$tmp/second"

# write NAME puts its input into the README, below the comment that ends with NAME.
write() {
	sed -e "s/$net\./192.0.2./g" -e 's/ADDRESS  */ADDRESS     /' >"$tmp/block"
	awk -v start="docs/example.sh writes this $1" -v file="$tmp/block" '
		index($0, start) { print; while ((getline line < file) > 0) print line; skip = 1; next }
		/^<!-- end -->/ { skip = 0 }
		!skip { print }
	' README.md >"$tmp/README.md"
	cat "$tmp/README.md" >README.md
}
{
	echo '```yaml'
	cat "$tmp/homelab.yaml"
	echo '```'
} | write Spec
{
	echo '```console'
	# The new guests and the summary, with the question that a terminal would ask.
	awk '/^\$|^NEW GUEST|^(server|worker)-. +pve|^[0-9]+ done|^To use/ { print }
		/^[0-9]+ to create/ { print "..."; print; print "Do it? [y/N] y"; print "..." }' "$tmp/first"
	cat "$tmp/second"
	echo '```'
} | write output
