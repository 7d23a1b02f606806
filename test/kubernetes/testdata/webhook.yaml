# A template for an admission webhook that must see each change of a Secret. Its pod can run on only one Node.
apiVersion: v1
kind: ConfigMap
metadata: {name: webhook, labels: {app: webhook}}
binaryData: {cert.pem: "{{.Cert}}", key.pem: "{{.Key}}"}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: webhook, labels: {app: webhook}}
spec:
  selector: {matchLabels: {app: webhook}}
  template:
    metadata: {labels: {app: webhook}}
    spec:
      nodeSelector: {kubernetes.io/hostname: {{.Node}}}
      volumes: [{name: tls, configMap: {name: webhook}}]
      containers:
      - name: webhook
        image: test.invalid/app:1
        imagePullPolicy: Never
        args: ["-webhook=:8443"]
        volumeMounts: [{name: tls, mountPath: /tls}]
---
apiVersion: v1
kind: Service
metadata: {name: webhook, labels: {app: webhook}}
spec:
  selector: {app: webhook}
  ports: [{port: 443, targetPort: 8443}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy, labels: {app: webhook}}
webhooks:
- name: secrets.test.invalid
  failurePolicy: Fail
  sideEffects: None
  admissionReviewVersions: [v1]
  clientConfig: {service: {namespace: default, name: webhook}, caBundle: "{{.Cert}}"}
  rules: [{apiGroups: [""], apiVersions: [v1], resources: [secrets], operations: [CREATE, UPDATE, DELETE]}]
