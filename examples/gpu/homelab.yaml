# A worker with an NVIDIA GPU. First enable PCI passthrough on its host:
# https://pve.proxmox.com/wiki/PCI(e)_Passthrough
#
# A pod that uses the GPU needs runtimeClassName: nvidia, the resource limit
# nvidia.com/gpu: 1, and a toleration for the taint below.
# To check the driver: hlctl exec gpu -- nvidia-smi
#
# This Spec is tested on simulated hosts. Passthrough, the packages and the
# device plugin have never run with homelab.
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
  gpu:
    host: pve1  # the host that has the GPU
    cpus: 4
    memory: 8GiB
    disk: 64GiB
    dataDisks: [{size: 32GiB, mount: /var/lib/rancher/k3s/storage}]
    machine: q35
    pci: ["0000:01:00,pcie=1"]  # the address from lspci -D, without its function
    timeouts: {cloudInit: 30m}  # the driver is compiled at the first boot
    cloudInit:
      apt:
        sources:
          nvidia-container-toolkit:
            source: deb [signed-by=$KEY_FILE] https://nvidia.github.io/libnvidia-container/stable/deb/amd64 /
            keyid: C95B321B61E88C1809C4F759DDCAE044F796ECB0
      # Choose a driver version that supports your card. k3s detects the runtime.
      packages: [nvidia-headless-580-server, nvidia-utils-580-server, nvidia-container-toolkit]
    k3s:
      role: agent
      labels: {nvidia.com/gpu.present: "true"}  # the device plugin runs on such nodes
      taints: ["nvidia.com/gpu=present:NoSchedule"]

k3s:
  manifests: [device-plugin.yaml]
