# The application of the quick start: a web server that keeps its files in a PersistentVolumeClaim, and writes its own first page.
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: hello, namespace: default}
spec:
  accessModes: [ReadWriteOnce]
  resources: {requests: {storage: 1Gi}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: hello, namespace: default}
spec:
  selector: {matchLabels: {app: hello}}
  template:
    metadata: {labels: {app: hello}}
    spec:
      initContainers:
        - name: first-page
          image: nginx
          command: [sh, -c, "test -e /files/index.html || echo Hello >/files/index.html"]
          volumeMounts: [{name: files, mountPath: /files}]
      containers:
        - name: web
          image: nginx
          readinessProbe: {tcpSocket: {port: 80}}
          volumeMounts: [{name: files, mountPath: /usr/share/nginx/html}]
      volumes: [{name: files, persistentVolumeClaim: {claimName: hello}}]
---
apiVersion: v1
kind: Service
metadata: {name: hello, namespace: default}
spec: {selector: {app: hello}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: hello, namespace: default}
spec:
  rules:
    - http: {paths: [{path: /, pathType: Prefix, backend: {service: {name: hello, port: {number: 80}}}}]}
