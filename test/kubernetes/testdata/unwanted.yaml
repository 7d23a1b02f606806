# A template for three pods that want one Node. Each is kept off by only one thing, which its name says.
# The pods of DaemonSets tolerate a cordon.
apiVersion: v1
kind: Pod
metadata: {name: by-cordon, labels: {app: unwanted}}
spec:
  nodeSelector: {kubernetes.io/hostname: {{.}}}
  tolerations: [{key: dedicated, operator: Exists}]
  containers: [{name: app, image: "test.invalid/app:1", imagePullPolicy: Never}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: by-taint, labels: {app: unwanted}}
spec:
  selector: {matchLabels: {name: by-taint}}
  template:
    metadata: {labels: {app: unwanted, name: by-taint}}
    spec:
      nodeSelector: {kubernetes.io/hostname: {{.}}}
      # It does not even wait until the Node is Ready.
      tolerations: [{key: node.kubernetes.io/not-ready, operator: Exists}]
      containers: [{name: app, image: "test.invalid/app:1", imagePullPolicy: Never}]
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: by-label, labels: {app: unwanted}}
spec:
  selector: {matchLabels: {name: by-label}}
  template:
    metadata: {labels: {app: unwanted, name: by-label}}
    spec:
      nodeSelector: {kubernetes.io/hostname: {{.}}}
      tolerations: [{key: dedicated, operator: Exists}]
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: node-role.kubernetes.io/database, operator: DoesNotExist}]}]
      containers: [{name: app, image: "test.invalid/app:1", imagePullPolicy: Never}]
