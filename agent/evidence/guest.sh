# Prints one kind of evidence in a guest.
case $1 in
k3s)
	journalctl -q --no-pager --no-hostname -u 'k3s*' -n 300
	;;
cloud-init)
	journalctl -q --no-pager --no-hostname -b -u 'cloud-*' -n 40
	tail -n 150 /var/log/cloud-init-output.log
	cat /run/cloud-init/result.json
	;;
state)
	date -u
	uptime
	free -m
	df -Pk /
	ip address
	ip route
	cat /etc/resolv.conf
	journalctl -q --no-pager --no-hostname -k -n 40
	;;
esac 2>&1
