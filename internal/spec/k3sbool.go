package spec

import (
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// k3sSwitches are the flags of k3s that take true or false (pkg/cli/cmds in its source).
var k3sSwitches = strings.Fields(`alsologtostderr debug disable-agent disable-apiserver-lb disable-cloud-controller
	disable-controller-manager disable-default-registry-endpoint disable-helm-controller disable-kube-proxy
	disable-network-policy disable-scheduler docker embedded-registry enable-pprof etcd-disable-snapshots
	etcd-expose-metrics etcd-s3 etcd-s3-insecure etcd-s3-skip-ssl-verify etcd-snapshot-compress flannel-external-ip
	flannel-ipv6-masq nonroot-devices prefer-bundled-bin protect-kernel-defaults rootless secrets-encryption selinux
	supervisor-metrics tls-san-security`)

// k3sBool reports whether a setting of k3s is a boolean. k3s reads its config.yaml as YAML 1.1,
// where no and on are booleans, and does not start if a switch gets them as text. Every value that
// works as text stays text, such as a region "no" or a switch "1": a change would restart k3s.
func k3sBool(key string, n *yaml.Node) (value, ok bool) {
	if _, err := strconv.ParseBool(n.Value); n.Tag != "!!bool" && (err == nil || !slices.Contains(k3sSwitches, key)) {
		return false, false
	}
	return parseBool(n.Value)
}
