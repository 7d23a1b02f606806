# An application with its files in a hostPath. Nothing binds it to its Node.
apiVersion: apps/v1
kind: Deployment
metadata: {name: wiki, labels: {app: wiki}}
spec:
  selector: {matchLabels: {app: wiki}}
  template:
    metadata: {labels: {app: wiki}}
    spec:
      volumes: [{name: data, hostPath: {path: /srv/wiki, type: DirectoryOrCreate}}]
      containers:
      - {name: wiki, image: "test.invalid/app:1", imagePullPolicy: Never, args: ["-ledger=:8081"], volumeMounts: [{name: data, mountPath: /data}]}
---
apiVersion: v1
kind: Service
metadata: {name: wiki, labels: {app: wiki}}
spec:
  clusterIP: 10.43.0.83
  selector: {app: wiki}
  ports: [{port: 80, targetPort: 8081}]
