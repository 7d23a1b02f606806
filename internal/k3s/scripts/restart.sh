# shellcheck disable=SC2154 # find-units.sh sets the variables
for unit in "$server_unit" "$agent_unit"; do
	if systemctl cat "$unit" >/dev/null 2>&1; then
		systemctl reset-failed "$unit"
		systemctl enable "$unit" && timeout -k 1 60 systemctl restart --no-block "$unit"
		exit
	fi
done
echo 'k3s is not installed' >&2
exit 1
