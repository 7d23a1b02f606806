# shellcheck disable=SC2154 # find-units.sh sets the variables
# The arguments are the command that lists the Nodes.
state=$(timeout -k 1 5 systemctl is-active "$server_unit")
if [ "$state" = active ]; then
	section nodes 10 "$@" --request-timeout=8s
else
	printf '@@hl skip nodes k3s is not active here (%s)\n' "$state"
fi
