# A template for the ledgers of one Node, and for a pod with the priority of Longhorn.
# The ledgers use the Node's network, so the client reaches them whatever happens to Kubernetes.
apiVersion: scheduling.k8s.io/v1
kind: PriorityClass
metadata: {name: storage, labels: {app: ledger}}
value: 1000000000
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: storage-{{.Node}}, labels: {app: ledger}}
spec:
  selector: {matchLabels: {name: storage-{{.Node}}}}
  template:
    metadata: {labels: {app: ledger, name: storage-{{.Node}}}}
    spec:
      nodeSelector: {kubernetes.io/hostname: {{.Node}}}
      priorityClassName: storage
      volumes:
      - {name: data, hostPath: {path: /var/lib/rancher/k3s/storage}}
      - {name: events, hostPath: {path: /var/log/events}}
      containers:
      - name: storage
        image: test.invalid/ledger:1
        imagePullPolicy: Never
        args: [-storage]
        env: [{name: ROLE, value: storage}]
        volumeMounts: [{name: data, mountPath: /data}, {name: events, mountPath: /events}]
{{- range .Ledgers}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: {{.Name}}, labels: {app: ledger}}
spec:
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Mi}
  claimRef: {namespace: default, name: {{.Name}}}
  local: {path: {{.Folder}}}
  nodeAffinity:
    required:
      nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [{{.Node}}]}]}]
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{.Name}}, labels: {app: ledger}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Mi}}
---
apiVersion: apps/v1
kind: {{.Kind}}
metadata: {name: {{.Name}}, labels: {app: ledger}}
spec:
  selector: {matchLabels: {name: {{.Name}}}}
  template:
    metadata: {labels: {app: ledger, name: {{.Name}}}}
    spec:
      nodeSelector: {kubernetes.io/hostname: {{.Node}}}
      hostNetwork: true
      terminationGracePeriodSeconds: 55
      volumes:
      - {name: data, persistentVolumeClaim: {claimName: {{.Name}}}}
      - {name: events, hostPath: {path: /var/log/events}}
      containers:
      - name: ledger
        image: test.invalid/ledger:1
        imagePullPolicy: Never
        args: ["-ledger=:{{.Port}}", "-end={{.Flush}}"]
        ports: [{name: http, containerPort: {{.Port}}}]
        env: [{name: ROLE, value: {{.Kind}}}]
        volumeMounts: [{name: data, mountPath: /data}, {name: events, mountPath: /events}]
        lifecycle: {preStop: {{.PreStop}}}
{{- end}}
