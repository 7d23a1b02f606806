for unit in k3s k3s-agent; do
	if [ -e /etc/systemd/system/$unit.service ]; then
		systemctl reset-failed $unit
		systemctl enable $unit && timeout -k 1 60 systemctl restart --no-block $unit
		exit
	fi
done
echo 'k3s is not installed' >&2
exit 1
