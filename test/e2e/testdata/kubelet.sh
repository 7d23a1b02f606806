# shellcheck shell=sh
# Makes a container a node with two pods, which write what happens to them into /shared/log. Its k3s is a real
# kubelet without an API server, under a unit like that of k3s. It runs after containerd.sh. Argument: its address.
set -eu

# pod NAME PRIORITY SECONDS writes a pod that needs so long to end.
pod() {
	cat >"/etc/pods/$1.yaml" <<END
apiVersion: v1
kind: Pod
metadata: {name: $1}
spec:
  priority: $2
  hostNetwork: true
  volumes: [{name: shared, hostPath: {path: /shared}}]
  containers:
  - name: main
    image: test.invalid/busybox:1
    imagePullPolicy: Never
    volumeMounts: [{name: shared, mountPath: /shared}]
    command:
    - /bin/sh
    - -c
    - |
      trap 'echo $1 gets SIGTERM >>/shared/log; sleep $3; echo $1 has ended >>/shared/log; exit' TERM
      echo $1 runs >>/shared/log
      while :; do sleep 1; done
END
}
mkdir /etc/pods
# Longer than the 5 s that logind allows by default.
pod application 0 7
pod storage 1000000000 1

folder=/var/lib/rancher/k3s/agent/etc/kubelet.conf.d
mkdir -p $folder /usr/lib/systemd/logind.conf.d
cat >$folder/00-k3s-defaults.conf <<'END'
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
shutdownGracePeriod: 0s
shutdownGracePeriodCriticalPods: 0s
staticPodPath: /etc/pods
address: 127.0.0.1
authentication: {webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
resolvConf: ""
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
failCgroupV1: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
featureGates: {KubeletInUserNamespace: true}
END
cat >/usr/local/bin/k3s <<END
#!/bin/sh
[ "\$1" = server ] || exec echo "k3s version \$(/opt/kubelet --version | cut -d ' ' -f 2)+k3s1 (stand-in)"
exec /opt/kubelet --config-dir=$folder --root-dir=/data/kubelet --node-ip=$1
END
chmod +x /usr/local/bin/k3s
cat >/etc/systemd/system/k3s.service <<'END'
[Unit]
After=network-online.target containerd.service
StartLimitIntervalSec=0
[Service]
KillMode=process
Delegate=yes
ExecStart=/usr/local/bin/k3s server
ExecStopPost=/bin/sh -c 'echo k3s has ended >>/shared/log'
END

# As the package unattended-upgrades has it.
printf '[Login]\nInhibitDelayMaxSec=30\n' >/usr/lib/systemd/logind.conf.d/unattended-upgrades-logind-maxdelay.conf
systemctl restart systemd-logind

# What qemu-guest-agent does for qm shutdown.
mkfifo /shared/qm-shutdown
systemd-run --unit=guest-agent sh -c 'read -r _ </shared/qm-shutdown; shutdown -h -P +0 "hypervisor initiated shutdown"'
systemctl start k3s
