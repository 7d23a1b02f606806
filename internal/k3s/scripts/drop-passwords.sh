# shellcheck disable=SC2154 # find-units.sh sets the variables
passwords=/var/lib/rancher/k3s/server/cred/passwd
timeout -k 1 60 systemctl stop "$server_unit" || exit 1
[ ! -e $passwords ] || mv -f $passwords $passwords.hl-old
