# Traefik with the priority, strategy and readiness probe of k3s's chart. It serves only Ingresses.
apiVersion: v1
kind: ServiceAccount
metadata: {name: traefik, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: traefik}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: cluster-admin}
subjects: [{kind: ServiceAccount, name: traefik, namespace: kube-system}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: traefik, namespace: kube-system, labels: {app.kubernetes.io/name: traefik}}
spec:
  strategy: {rollingUpdate: {maxUnavailable: 0, maxSurge: 1}}
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  template:
    metadata: {labels: {app.kubernetes.io/name: traefik}}
    spec:
      priorityClassName: system-cluster-critical
      serviceAccountName: traefik
      terminationGracePeriodSeconds: 60
      tolerations: [{key: CriticalAddonsOnly, operator: Exists}, {key: node-role.kubernetes.io/control-plane, operator: Exists, effect: NoSchedule}]
      volumes: [{name: tmp, emptyDir: {}}]
      containers:
      - name: traefik
        image: test.invalid/app:1
        command: [/shared/deps/bin/traefik]
        args: ["--entryPoints.web.address=:8000", --ping, --providers.kubernetesingress, --global.checkNewVersion=false]
        volumeMounts: [{name: tmp, mountPath: /tmp}]
        readinessProbe: {httpGet: {path: /ping, port: 8080}, initialDelaySeconds: 2, timeoutSeconds: 2, failureThreshold: 1}
---
apiVersion: v1
kind: Service
metadata: {name: traefik, namespace: kube-system}
spec:
  type: LoadBalancer
  clusterIP: 10.43.0.11
  selector: {app.kubernetes.io/name: traefik}
  ports: [{port: 80, targetPort: 8000}]
