# A highly available cluster, with one server and one worker on each of three hosts.
# kubectl reaches the API at a virtual IP, so any one host can fail.
#
# This Spec is tested on simulated hosts. It has never run on real hardware, and
# the virtual IP has never moved between hosts on a real network.
apiVersion: homelab/v1
name: home

networks:
  lan: {range: 192.0.2.20-192.0.2.49}  # free addresses outside your DHCP pool

guests:
  server:
    count: 3
    k3s: {role: server}
    # A data disk keeps a node's local volumes when its VM is recreated.
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
  worker:
    count: 3
    memory: 8GiB
    k3s: {role: agent}
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]

k3s:
  endpoint: {vip: 192.0.2.50}  # a free address outside the range
