# One server and one worker on a single Proxmox host.
# The cluster is not highly available: it is down while the host reboots.
#
# This Spec is tested on simulated hosts. It has never run on real hardware.
apiVersion: homelab/v1
name: home

networks:
  lan: {range: 192.0.2.20-192.0.2.49}  # free addresses outside your DHCP pool

guests:
  server:
    count: 1
    k3s: {role: server}
    # A data disk keeps a node's local volumes when its VM is recreated.
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
  worker:
    count: 1
    memory: 8GiB
    k3s: {role: agent}
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
