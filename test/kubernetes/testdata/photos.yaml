# The application of the guide's page about volumes.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: photos}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Mi}}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: photos}
spec:
  selector: {matchLabels: {app: photos}}
  template:
    metadata: {labels: {app: photos}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: photos}}]
      containers:
      - {name: photos, image: "test.invalid/app:1", imagePullPolicy: Never, args: ["-ledger=:8099"], volumeMounts: [{name: data, mountPath: /data}]}
