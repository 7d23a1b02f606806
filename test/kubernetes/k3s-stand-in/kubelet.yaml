apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
containerRuntimeEndpoint: unix:///run/k3s/containerd/containerd.sock
authentication: {x509: {clientCAFile: /var/lib/rancher/k3s/agent/client-ca.crt}}
tlsCertFile: /var/lib/rancher/k3s/agent/serving-kubelet.crt
tlsPrivateKeyFile: /var/lib/rancher/k3s/agent/serving-kubelet.key
staticPodPath: /var/lib/rancher/k3s/agent/pod-manifests
clusterDNS: [10.43.0.10]
clusterDomain: cluster.local
resolvConf: ""
# The rest lets it run in a container, whose disk and memory are the machine's.
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
failCgroupV1: false
localStorageCapacityIsolation: false
imageGCHighThresholdPercent: 100
evictionHard: {memory.available: 1Mi}
featureGates: {KubeletInUserNamespace: true}
