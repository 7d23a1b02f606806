# A template for the Ingress of hello, and for a list of ledgers with claims of local-path. Only its volume binds a ledger to its Node.
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hello}
spec:
  rules:
  - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: hello, port: {number: 80}}}}]}
{{- range .}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{.Name}}, annotations: {volume.kubernetes.io/selected-node: {{.Node}}}}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: {{.Kind}}
metadata: {name: {{.Name}}}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {name: {{.Name}}}}
  template:
    metadata: {labels: {app: ledger, name: {{.Name}}}}
    spec:
      volumes: [{name: data, persistentVolumeClaim: {claimName: {{.Name}}}}, {name: events, emptyDir: {}}]
      containers:
      - name: ledger
        image: test.invalid/ledger:1
        args: ["-ledger=:8080", "-end={{.Flush}}"]
        volumeMounts: [{name: data, mountPath: /data}, {name: events, mountPath: /events}]
---
apiVersion: v1
kind: Service
metadata: {name: {{.Name}}}
spec:
  type: NodePort
  selector: {name: {{.Name}}}
  ports: [{port: 8080, nodePort: {{.Port}}}]
{{- end}}
