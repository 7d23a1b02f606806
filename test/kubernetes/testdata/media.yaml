# An application that serves a file from the data disk of the worker that was built by hand.
apiVersion: apps/v1
kind: Deployment
metadata: {name: media, labels: {app: media}}
spec:
  selector: {matchLabels: {app: media}}
  template:
    metadata: {labels: {app: media}}
    spec:
      nodeSelector: {kubernetes.io/hostname: media.home.test}
      hostNetwork: true
      volumes: [{name: data, hostPath: {path: /srv/media, type: DirectoryOrCreate}}]
      containers:
      - {name: media, image: "test.invalid/app:1", imagePullPolicy: Never, args: ["-ledger=:8081"], volumeMounts: [{name: data, mountPath: /data}]}
