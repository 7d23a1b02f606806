cat /etc/machine-id
cat /etc/ssh/ssh_host_*_key.pub
echo "hostname: $(cat /proc/sys/kernel/hostname)"
echo "instance-id: $(cat /var/lib/cloud/data/instance-id)"
grep '^node-name:' /etc/rancher/k3s/config.yaml
exit 0
