package k3s

import (
	"maps"
	"slices"
	"strings"
)

// otherFlags are the flags of k3s server (pkg/cli/cmds in its source) that no other table of this package has.
const otherFlags = `advertise-port apiserver-bind-address apiserver-port datastore-cafile datastore-certfile datastore-keyfile
	advertise-address default-local-storage-path disable-agent disable-controller-manager disable-scheduler etcd-arg
	etcd-disable-snapshots etcd-expose-metrics etcd-s3 etcd-s3-bucket etcd-s3-bucket-lookup-type etcd-s3-config-secret
	etcd-s3-endpoint etcd-s3-endpoint-ca etcd-s3-folder etcd-s3-insecure etcd-s3-proxy etcd-s3-region etcd-s3-retention
	etcd-s3-skip-ssl-verify etcd-s3-timeout etcd-snapshot-compress etcd-snapshot-dir etcd-snapshot-name
	etcd-snapshot-reconcile-interval etcd-snapshot-retention etcd-snapshot-schedule-cron helm-controller-arg helm-job-image
	kine-tls kube-apiserver-arg kube-cloud-controller-arg kube-cloud-controller-manager-arg kube-controller-arg
	kube-controller-manager-arg kube-scheduler-arg service-node-port-range servicelb-namespace supervisor-metrics
	system-default-registry tls-san-security write-kubeconfig write-kubeconfig-group write-kubeconfig-mode`

// Flags returns the keys of config.yaml that we know, sorted. A newer k3s may have more.
func Flags() []string {
	all := strings.Fields(otherFlags)
	all = slices.AppendSeq(all, maps.Keys(owned))
	all = slices.AppendSeq(all, maps.Keys(shared))
	all = slices.AppendSeq(all, maps.Keys(agentKeys))
	slices.Sort(all)
	return slices.DeleteFunc(all, func(key string) bool { return strings.HasSuffix(key, "+") })
}
