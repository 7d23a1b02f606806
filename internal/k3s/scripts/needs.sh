section space 5 df -P / /var/lib/rancher
section time 2 date +%s
# k3s renews this certificate together with all others when it starts.
section certificate 2 cat /var/lib/rancher/k3s/agent/client-kubelet.crt
for unit in k3s k3s-agent; do
	if [ -e /etc/systemd/system/$unit.service ] && ! systemctl is-active -q $unit; then
		section restarts 2 systemctl show -p NRestarts --value $unit
		section log 5 journalctl -u $unit -n 100 --no-pager -o cat
	fi
done
