# shellcheck disable=SC2154 # find-units.sh sets the variables
section active-server 3 systemctl is-active "$server_unit"
section enabled-server 3 systemctl is-enabled "$server_unit"
section active-agent 3 systemctl is-active "$agent_unit"
section enabled-agent 3 systemctl is-enabled "$agent_unit"
exit 0
