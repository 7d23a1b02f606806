# Longhorn replicates persistent volumes across three nodes, one on each host.
# To use it, set storageClassName: longhorn in a PersistentVolumeClaim.
#
# This Spec is tested on simulated hosts, which install no Helm charts.
# Longhorn, iSCSI, multipathd and the verify command have never run with homelab.
apiVersion: homelab/v1
name: home

networks:
  lan: {range: 192.0.2.20-192.0.2.49}  # free addresses outside your DHCP pool

guests:
  server:
    count: 3
    cpus: 4
    memory: 8GiB
    k3s: {role: server}
    dataDisks:
      # The replicas survive when a VM is recreated.
      - {size: 100GiB, mount: /var/lib/longhorn}
      # So do the local volumes of claims that name no storage class.
      - {size: 32GiB, mount: /var/lib/rancher/k3s/storage}
    # Volumes need time to detach before a restart, and to be rebuilt after it.
    timeouts: {drain: 10m, verify: 2h}
    cloudInit:
      packages: [open-iscsi, nfs-common, cryptsetup, dmsetup]
      # On Ubuntu, multipathd claims Longhorn's devices, and pods then fail with
      # "already mounted or mount point busy". See
      # https://longhorn.io/kb/troubleshooting-volume-with-multipath/
      write_files:
        - path: /etc/multipath.conf
          content: |
            blacklist {
              devnode "^sd[a-z0-9]+"
            }
      runcmd:
        - if systemctl is-active --quiet multipathd; then systemctl restart multipathd; fi

k3s:
  region: home  # labels each node with its host, so that replicas are spread
  manifests: [longhorn.yaml]
  # A rolling update continues only when all attached volumes are healthy again.
  verify:
    - >-
      states=$(k3s kubectl get volumes.longhorn.io -A -o jsonpath='{.items[?(@.status.state=="attached")].status.robustness}')
      && ! echo "$states" | grep -qE 'degraded|faulted|unknown'
