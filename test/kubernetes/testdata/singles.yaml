# A template for a list of the type single. A container reads the ConfigMap when it starts.
apiVersion: v1
kind: ConfigMap
metadata: {name: single, labels: {app: single}}
data: {CRASH: "false"}
{{- range .}}
{{- if .Budget}}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: {{.Name}}, labels: {app: single}}
spec: {minAvailable: 1, selector: {matchLabels: {name: {{.Name}}}}}
{{- end}}
{{- if .Claim}}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: {{.Name}}, labels: {app: single}}
spec:
  accessModes: [ReadWriteMany]
  capacity: {storage: 1Mi}
  claimRef: {namespace: default, name: {{.Name}}}
  hostPath: {path: /var/lib/ended, type: DirectoryOrCreate}
  {{- with .VolumeOn}}
  nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [{{.}}]}]}]}}
  {{- end}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: {{.Name}}, labels: {app: single}}
spec:
  accessModes: [ReadWriteMany]
  resources: {requests: {storage: 1Mi}}
{{- end}}
---
apiVersion: apps/v1
kind: {{or .Kind "Deployment"}}
metadata: {name: {{.Name}}, labels: {app: single}}
spec:
  {{.Setting}}
  selector: {matchLabels: {name: {{.Name}}}}
  template:
    metadata: {labels: {app: single, name: {{.Name}}}}
    spec:
      {{- if .OnePerWorker}}
      affinity:
        nodeAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [worker-1, worker-2]}]}]
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - {topologyKey: kubernetes.io/hostname, labelSelector: {matchLabels: {name: {{.Name}}}}}
      {{- end}}
      volumes: [{name: ended, {{if .Claim}}persistentVolumeClaim: {claimName: {{.Name}}}{{else}}emptyDir: {}{{end}}}]
      containers:
      - name: web
        image: test.invalid/app:1
        imagePullPolicy: Never
        args: ["-listen=:8080", "-start={{.Start}}", "-crash=$(CRASH)"]
        envFrom: [{configMapRef: {name: single}}]
        volumeMounts: [{name: ended, mountPath: /ended}]
        {{- if not .NoProbe}}
        readinessProbe: {httpGet: {port: 8080}, periodSeconds: 1, timeoutSeconds: 3}
        {{- end}}
---
apiVersion: v1
kind: Service
metadata: {name: {{.Name}}, labels: {app: single}}
spec:
  clusterIP: "{{.Address}}"
  selector: {name: {{.Name}}}
  ports: [{port: 80, targetPort: 8080}]
{{- end}}
