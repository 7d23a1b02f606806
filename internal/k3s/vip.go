package k3s

import (
	_ "embed"
	"fmt"
	"net/netip"
	"regexp"
	"strings"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// VIPImage is the kube-vip image, which provides the API's virtual IP. An air-gapped site must
// include it in its image archives.
const VIPImage = "ghcr.io/kube-vip/kube-vip:v0.9.2"

// vipManifest returns the kube-vip manifest for the API's virtual IP. One server holds the address,
// and another takes over within seconds if that server fails. kube-vip talks only to its local API
// server. Pods outlive k3s, so through another server it could renew its lease while nothing
// answers at the address.
func (x Extras) vipManifest() string {
	iface := ""
	if x.Interface != "" {
		iface = fmt.Sprintf("\n        - {name: vip_interface, value: %q}", x.Interface)
	}

	text := vipText
	if !x.UpstreamVIPNames {
		text = ownVIPNames.Replace(text)
	}
	return strings.NewReplacer("ADDRESS", x.VIP.String(), "BITS", fmt.Sprint(x.VIP.BitLen()), "IMAGE", VIPImage, "INTERFACE", iface).Replace(text)
}

// ownVIPNames replaces all that vipText would share with the user's own kube-vip: object names, labels, the lease,
// and the metrics port on the host's network.
var ownVIPNames = strings.NewReplacer(
	"kube-vip", "homelab-kube-vip",
	"plndr-cp-lock", "homelab-kube-vip",
	"[manager]", `[manager, "--prometheusHTTPServer=:21120"]`,
)

// The manifest of k3s.endpoint.vip.
const (
	VIPSetting = "endpoint"
	VIPPath    = ManifestsDir + vipAddon + ".yaml"
	vipAddon   = "hl-kube-vip"
	// UpstreamVIPRole is the ClusterRole in kube-vip's documentation.
	UpstreamVIPRole = "system:kube-vip-role"
)

// VIPFile returns the kube-vip manifest. x.VIP must be valid.
func (x Extras) VIPFile() File {
	return File{Setting: VIPSetting, Path: VIPPath, Text: x.vipManifest()}
}

// FindVIPsScript prints our kube-vip manifest, and the environment of each running kube-vip; see VIPsIn.
const FindVIPsScript = scriptEnv + "cat " + VIPPath + ` 2>/dev/null
for pid in $(pgrep -x kube-vip); do cat "/proc/$pid/environ"; done
exit 0
`

var vipPattern = regexp.MustCompile(`(?:\{name: address, value: "|\x00(?:vip_)?address=)([0-9a-fA-F.:]+)`)

// VIPsIn returns the virtual IPs in the output of FindVIPsScript.
func VIPsIn(out string) (vips []netip.Addr) {
	for _, match := range vipPattern.FindAllStringSubmatch(out, -1) {
		if vip, err := netip.ParseAddr(match[1]); err == nil {
			vips = append(vips, vip)
		}
	}
	return vips
}

//go:embed scripts/hand-over-vip.sh
var handOverVIPSh string

// HandOverVIPScript lets another server take the virtual IP over, while this server still answers there.
func HandOverVIPScript(vip string) string { return scriptEnv + sh.WithArgs(handOverVIPSh, vip) }

// KillKubeVIPScript kills kube-vip on a server whose k3s is stopped.
const KillKubeVIPScript = scriptEnv + "pkill -x kube-vip || :\n"

// DropAddressScript removes an address from its interface. It succeeds if the address is already
// gone.
func DropAddressScript(a Address) string {
	return scriptEnv + fmt.Sprintf("ip addr del %s dev %s || ! ip -o addr | grep -qF ' %[1]s '\n", a.Prefix, quote(a.Interface))
}

// vipText must not change, because released clusters are recognised by its digest.
const vipText = `apiVersion: v1
kind: ServiceAccount
metadata: {name: kube-vip, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: "system:kube-vip-role"}
rules:
- {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
- {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update]}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: "system:kube-vip-binding"}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "system:kube-vip-role"}
subjects:
- {kind: ServiceAccount, name: kube-vip, namespace: kube-system}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: kube-vip, namespace: kube-system}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: kube-vip}}
  template:
    metadata: {labels: {app.kubernetes.io/name: kube-vip}}
    spec:
      serviceAccountName: kube-vip
      hostNetwork: true
      priorityClassName: system-node-critical
      nodeSelector: {node-role.kubernetes.io/control-plane: "true"}
      tolerations:
      - {effect: NoSchedule, operator: Exists}
      - {effect: NoExecute, operator: Exists}
      containers:
      - name: kube-vip
        image: IMAGE
        imagePullPolicy: IfNotPresent
        args: [manager]
        env:
        - {name: KUBERNETES_SERVICE_HOST, value: 127.0.0.1}
        - {name: KUBERNETES_SERVICE_PORT, value: "6443"}
        - {name: address, value: "ADDRESS"}
        - {name: port, value: "6443"}
        - {name: vip_subnet, value: "BITS"}INTERFACE
        - {name: vip_arp, value: "true"}
        - {name: cp_enable, value: "true"}
        - {name: cp_namespace, value: kube-system}
        - {name: vip_leaderelection, value: "true"}
        - {name: vip_leasename, value: plndr-cp-lock}
        - {name: vip_leaseduration, value: "5"}
        - {name: vip_renewdeadline, value: "3"}
        - {name: vip_retryperiod, value: "1"}
        - name: vip_nodename
          valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
        securityContext:
          capabilities: {add: [NET_ADMIN, NET_RAW], drop: [ALL]}
`
