package k3s

import (
	_ "embed"
	"path"
	"slices"
	"strings"

	"github.com/homeiac/homelab/internal/sys/sh"
)

// A restore or a rejoin removes the cluster's state from a node. The lists below name that state, so that every other
// file survives. Their entries are shell patterns.

const (
	dataDir   = "/var/lib/rancher/k3s/"
	serverDir = dataDir + "server/"
	// partialServerDir becomes OldServerDir once it is complete.
	partialServerDir = dataDir + "hl-partial-server"
	// savedUnitDir exists from the removal of a node's state until the node has joined again. It holds the files of the unit
	// whenever k3s must not start, and while the install script would overwrite them.
	savedUnitDir = "/var/lib/hl/k3s-unit"
	// ReplacedDir has the previous content of each file of the user from which a setting was removed, under its full path.
	ReplacedDir = "/var/lib/hl/k3s-replaced"
)

// serverState is the database and the keys, relative to serverDir. The database is last, because a probe sees by it that a
// server has data.
const serverState = "agent-token node-token token cred tls db/reset-flag " +
	"db/state.db.migrated db/state.db-journal db/state.db-shm db/state.db-wal db/state.db " +
	"db/etcd-tmp db/etcd-old-" + unixTime + " db/etcd-backup-" + unixTime + " db/etcd"

// unixTime matches the suffix of a folder that k3s has set aside. A user's copy with a date does not match.
const unixTime = "[12][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9][0-9]"

// stateFiles lacks AgentData, which is removed last, and the Spec's manifests, which filesList names.
var stateFiles = slices.Concat(
	[]string{"/run/k3s", "/run/flannel", Kubeconfig, TokenPath, AgentTokenConfigPath, ReturningConfigPath, savedDir, savedImages, releasedSavedImages},
	pathsIn("/var/lib/kubelet/", "pods plugins plugins_registry device-plugins pod-resources checkpoints image_manager pki *_state"),
	pathsIn(dataDir+"agent/", "server-ca.crt serving-kubelet.* client-kubelet.* client-kube-proxy.* client-k3s-controller.* "+
		"kubelet.kubeconfig kubeproxy.kubeconfig k3scontroller.kubeconfig"),
	pathsIn(dataDir+"agent/etc/", "k3s-*load-balancer.json cni flannel resolv.conf crictl.yaml containerd/config.toml"),
	pathsIn(dataDir+"agent/etc/kubelet.conf.d/", "00-k3s-defaults.conf 10-cli-config.conf 20-cli-config-dir 50-homelab.conf"),
	pathsIn(ManifestsDir, "ccm.yaml coredns.yaml local-storage.yaml metrics-server rolebindings.yaml runtimes.yaml traefik.yaml"),
	pathsIn(serverDir, "kine.sock etc/cloud-config.yaml etc/egress-selector-config.yaml static/charts/traefik-*+up*.tgz "+serverState),
)

// sharedFiles may come from k3s or homelab, and also from the user. They are neither removed nor reported as the user's.
var sharedFiles = []string{ConfigPath, dataDir + "agent/etc/containerd/certs.d", ManifestsDir + "gateway-api-crd.yaml"}

func pathsIn(folder, names string) (paths []string) {
	for name := range strings.FieldsSeq(names) {
		paths = append(paths, folder+name)
	}
	return paths
}

// RemoveStateScript is CleanScript for a node that keeps its installation. It leaves the node without a unit, so that nobody
// starts an empty cluster there. The next install with Install.KeepsUnit puts the unit back.
func RemoveStateScript(r Role) string {
	return prologue + stopUnitScript(r) + killPods + savedUnitScript(r) + sh.WithArgs(removeStateSh, strings.Join(stateFiles, " ")) + filesSection + "exit 0\n"
}

// SaveStateScript is SaveServerDataScript for a node that keeps its installation.
var SaveStateScript = sh.WithArgs(saveStateSh, serverState, partialServerDir) + sh.WithArgs(keepServerSh, OldServerDir, partialServerDir)

// Scripts about a node whose state RemoveStateScript has removed.
const (
	// KeptInstallationScript prints a line if the node has not joined since.
	KeptInstallationScript = "[ ! -d " + savedUnitDir + " ] || echo kept"
	// MarkRejoinedScript runs once the node has joined.
	MarkRejoinedScript = "rm -rf " + savedUnitDir
)

func savedUnitScript(r Role) string { return sh.WithArgs(savedUnitSh, r.Unit(), savedUnitDir) }

var (
	//go:embed scripts/remove-state.sh
	removeStateSh string
	//go:embed scripts/save-state.sh
	saveStateSh string
	//go:embed scripts/kept-unit.sh
	savedUnitSh string
)

// userFileChecks list the folders in which k3s reads files of the user.
const userFileChecks = "section k3s-files 5 find /etc/rancher/k3s " + dataDir + "agent/pod-manifests " + dataDir + "agent/etc/kubelet.conf.d " +
	dataDir + "agent/etc/containerd " + ManifestsDir + " ! -type d\nsection spec-files 2 cat " + filesList + "\n"

// readUserFiles returns the files in those folders that neither k3s nor homelab wrote.
func readUserFiles(sections map[string]Section) (own []string) {
	found, _ := readSection(sections, "k3s-files") // find fails for each folder that does not exist
	ofSpec, _ := readSection(sections, "spec-files", 0)
	others := slices.Concat(stateFiles, sharedFiles, strings.Fields(ofSpec), []string{ManifestsDir + "hl-*.yaml"})

	for file := range strings.SplitSeq(found, "\n") {
		covers := func(pattern string) bool {
			matches, _ := path.Match(pattern, file) // the patterns are valid
			return matches || strings.HasPrefix(file, pattern+"/")
		}
		if path.IsAbs(file) && !slices.ContainsFunc(others, covers) {
			own = append(own, strings.ToValidUTF8(file, "?"))
		}
	}
	slices.Sort(own)
	return own
}
