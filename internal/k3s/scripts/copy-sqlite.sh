unit=$1 copy=$2
partial=$copy.partial
# The database and its -wal file match only while k3s is stopped.
systemctl stop "$unit" && rm -rf "$partial" && cp -a /var/lib/rancher/k3s/server/db "$partial" && sync && rm -rf "$copy" && mv -T "$partial" "$copy"
copied=$?
rm -rf "$partial"
systemctl start --no-block "$unit" || exit 1
exit $copied
