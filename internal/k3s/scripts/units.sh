section active-server 3 systemctl is-active k3s
section enabled-server 3 systemctl is-enabled k3s
section active-agent 3 systemctl is-active k3s-agent
section enabled-agent 3 systemctl is-enabled k3s-agent
exit 0
