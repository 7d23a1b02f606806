# Collects a server's database and keys in one folder. A repeated run continues with that folder.
set -e
entries=$1 partial=$2
if [ -d /var/lib/rancher/k3s/server ]; then
	cd /var/lib/rancher/k3s/server
	for entry in $entries; do
		[ -e "$entry" ] || [ -L "$entry" ] || continue
		mkdir -p "$partial/db"
		chmod 700 "$partial"
		mv -T "$entry" "$partial/$entry"
	done
fi
