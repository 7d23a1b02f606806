# CoreDNS and its Service, labelled as in k3s. Its program comes from the Node.
apiVersion: v1
kind: Service
metadata: {name: kube-dns, namespace: kube-system}
spec: {clusterIP: 10.43.0.10, selector: {k8s-app: kube-dns}, ports: [{port: 53, protocol: UDP}]}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns, namespace: kube-system}
data:
  Corefile: |
    .:53 {
      ready
      kubernetes cluster.local {
        kubeconfig /shared/kubeconfig real
        noendpoints
      }
    }
---
apiVersion: v1
kind: Pod
metadata: {name: coredns, namespace: kube-system, labels: {k8s-app: kube-dns}}
spec:
  nodeName: node-1
  automountServiceAccountToken: false
  dnsPolicy: Default
  volumes:
  - {name: config, configMap: {name: coredns}}
  - {name: deps, hostPath: {path: /opt/deps}}
  - {name: shared, hostPath: {path: /shared}}
  containers:
  - name: coredns
    image: test.invalid/busybox:1
    command: [/opt/deps/coredns/bin/coredns, -conf, /etc/coredns/Corefile]
    readinessProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 1}
    volumeMounts:
    - {name: config, mountPath: /etc/coredns}
    - {name: deps, mountPath: /opt/deps}
    - {name: shared, mountPath: /shared}
