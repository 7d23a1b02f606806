# shellcheck disable=SC2154 # find-units.sh sets the variables
if [ "$1" != always ] && timeout -k 1 5 systemd-inhibit --list --no-pager 2>/dev/null | grep -q '^ *kubelet '; then
	echo kubelet
	exit 0
fi
for unit in "$server_unit" "$agent_unit"; do
	case $(systemctl is-active "$unit") in
	active | activating) timeout -k 1 30 systemctl stop "$unit" || exit 1 ;;
	esac
done
exit 0
