# In place of ServiceLB, a proxy forwards port 80 of each Node to Traefik's Service.
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: svclb-traefik, namespace: kube-system}
spec:
  selector: {matchLabels: {app: svclb-traefik}}
  template:
    metadata:
      labels: {app: svclb-traefik, svccontroller.k3s.cattle.io/svcname: traefik, svccontroller.k3s.cattle.io/svcnamespace: kube-system}
    spec:
      priorityClassName: system-node-critical
      automountServiceAccountToken: false
      containers:
      - name: lb-tcp-80
        image: test.invalid/app:1
        args: ["-listen=:80", "-forward=10.43.0.11:80"]
        ports: [{containerPort: 80, hostPort: 80}]
