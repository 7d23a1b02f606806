# A template for the type application. A container reads the ConfigMap when it starts.
apiVersion: v1
kind: ConfigMap
metadata: {name: web, labels: {app: web}}
data: {CRASH: "false"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, labels: {app: web}}
spec:
  replicas: {{len .Nodes}}
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: {{.GraceSeconds}}
      {{- with .Allowed}}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [{{range .}}{{.}}, {{end}}]}]}]
      {{- end}}
      volumes: [{name: ended, {{if .End}}hostPath: {path: /var/lib/ended, type: DirectoryOrCreate}{{else}}emptyDir: {}{{end}}}]
      containers:
      - name: web
        image: test.invalid/app:1
        imagePullPolicy: Never
        args: ["-listen=:8080", "-start={{.Start}}", "-end={{.End}}", "-crash=$(CRASH)"]
        envFrom: [{configMapRef: {name: web}}]
        volumeMounts: [{name: ended, mountPath: /ended}]
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 3}
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec:
  clusterIP: 10.43.0.80
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
{{- if .Budget}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: web-budget, labels: {app: web}}
spec:
  minAvailable: 1
  selector: {matchLabels: {app: web}}
{{- end}}
