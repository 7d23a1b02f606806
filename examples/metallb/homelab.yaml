# MetalLB gives each Service of type LoadBalancer an address in your LAN.
# Set the addresses in pool.yaml. See https://metallb.io/configuration/
#
# This Spec is tested on simulated hosts, which install no Helm charts.
# MetalLB itself has never run with homelab.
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
    count: 2
    k3s: {role: agent}
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]

k3s:
  config:
    disable: [servicelb]  # the load balancer of k3s conflicts with MetalLB
  manifests: [metallb.yaml, pool.yaml]
