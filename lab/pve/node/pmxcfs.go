package node

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/homeiac/homelab/lab/pve/fail"
)

// ClusterState is what the lab remembers of one cluster file system. It is
// beside the simulated files, in no host's /etc/pve.
type ClusterState struct {
	Cluster string                  `json:"cluster"`
	Config  int                     `json:"config"` // version of the members' list
	Quorate bool                    `json:"quorate"`
	Nodes   []clusterNode           `json:"nodes"`
	Start   int64                   `json:"start"`
	VMList  int                     `json:"vmlist"`
	VMs     map[string]ClusterGuest `json:"vms"`
	// Storage counts the changes of storage.cfg, by its modification time.
	Storage     int   `json:"storage"`
	StorageTime int64 `json:"storageTime"`
}

type clusterNode struct {
	Name   string `json:"name"`
	IP     string `json:"ip"`
	Online bool   `json:"online"`
	// NoCorosync says that pmxcfs runs on the node and corosync does not.
	NoCorosync bool `json:"noCorosync,omitempty"`
}

// ClusterGuest is a VM or container of the cluster, as .vmlist has it.
type ClusterGuest struct {
	Node    string `json:"node"`
	Type    string `json:"type"` // qemu or lxc
	Version int    `json:"version"`
	Stamp   int64  `json:"stamp"` // modification time of its file
}

// ReadClusterState reads the state of a cluster file system.
func ReadClusterState(dir string) (*ClusterState, error) {
	s := &ClusterState{Quorate: true, VMs: map[string]ClusterGuest{}}
	data, err := os.ReadFile(filepath.Join(dir, ".lab.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return s, nil
	}
	if err != nil {
		return nil, err
	}
	return s, json.Unmarshal(data, s)
}

func (s *ClusterState) write(dir string) error {
	return writeJSON(filepath.Join(dir, ".lab.json"), s)
}

// SetMembers says which nodes of a cluster are online and whether they have
// quorum, and rewrites .members as each host sees it. pmxcfsDir is the
// cluster's folder (DIR/pmxcfs). Nodes that online does not name keep their
// state.
func SetMembers(pmxcfsDir string, online map[string]bool, quorate bool) error {
	return changeMembers(pmxcfsDir, func(s *ClusterState) {
		for i, n := range s.Nodes {
			if on, ok := online[n.Name]; ok {
				s.Nodes[i].Online = on
			}
		}
		s.Quorate = quorate
	})
}

// SetCorosync stops or starts corosync on the host. Without it .members names no cluster, and .vmlist
// still lists the guests of all nodes.
func (h *Node) SetCorosync(runs bool) error {
	return changeMembers(h.Pmxcfs(), func(s *ClusterState) {
		for i, n := range s.Nodes {
			if n.Name == h.cfg.NodeName {
				s.Nodes[i].NoCorosync = !runs
			}
		}
	})
}

// RunsCorosync reports whether corosync runs on the host.
func (h *Node) RunsCorosync() bool {
	s, err := ReadClusterState(h.Pmxcfs())
	return err == nil && s.hasVote(h.cfg.NodeName)
}

func (s *ClusterState) hasVote(node string) bool {
	return !slices.ContainsFunc(s.Nodes, func(n clusterNode) bool { return n.Name == node && n.NoCorosync })
}

func changeMembers(pmxcfsDir string, change func(*ClusterState)) error {
	unlock, err := LockFile(filepath.Join(pmxcfsDir, ".lab.lock"))
	if err != nil {
		return err
	}
	defer unlock()
	s, err := ReadClusterState(pmxcfsDir)
	if err != nil {
		return err
	}
	change(s)
	s.Config++
	return errors.Join(s.write(pmxcfsDir), s.writeMembers(pmxcfsDir))
}

// writeMembers writes one .members per node. The form with a cluster is from
// pmxcfs's source; it was not observed.
func (s *ClusterState) writeMembers(dir string) error {
	for _, me := range s.Nodes {
		var b strings.Builder
		if s.Cluster == "" || me.NoCorosync {
			fmt.Fprintf(&b, "{\n\"nodename\": %q,\n\"version\": 0\n}\n", me.Name)
		} else {
			quorate := 0
			if s.Quorate {
				quorate = 1
			}
			fmt.Fprintf(&b, "{\n\"nodename\": %q,\n\"version\": %d,\n", me.Name, s.Config)
			fmt.Fprintf(&b, "\"cluster\": { \"name\": %q, \"version\": %d, \"nodes\": %d, \"quorate\": %d },\n",
				s.Cluster, len(s.Nodes), len(s.Nodes), quorate)

			b.WriteString("\"nodelist\": {\n")
			for i, n := range s.Nodes {
				online := 0
				comma := ","
				if n.Online || n.Name == me.Name {
					online = 1
				}
				if i == len(s.Nodes)-1 {
					comma = ""
				}
				fmt.Fprintf(&b, "  %q: { \"id\": %d, \"online\": %d, \"ip\": %q}%s\n", n.Name, i+1, online, n.IP, comma)
			}
			b.WriteString("  }\n}\n")
		}

		if err := ReplaceFile(filepath.Join(dir, ".members."+me.Name), []byte(b.String()), 0o640); err != nil {
			return err
		}
	}
	return nil
}

var confName = regexp.MustCompile(`^(\d+)\.conf$`)

// refresh looks at the guests' files and rewrites .vmlist and .version when
// something changed. pmxcfs itself does so at every write; here every program
// and the daemon do it when they start.
func (s *ClusterState) refresh(dir string) error {
	seen := map[string]ClusterGuest{}
	nodes, err := os.ReadDir(filepath.Join(dir, "nodes"))
	if err != nil {
		return err
	}
	for _, node := range nodes {
		for typ, sub := range map[string]string{"qemu": "qemu-server", "lxc": "lxc"} {
			files, err := os.ReadDir(filepath.Join(dir, "nodes", node.Name(), sub))
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return err
			}
			for _, f := range files {
				m := confName.FindStringSubmatch(f.Name())
				if m == nil {
					continue
				}
				info, err := f.Info()
				if err != nil {
					continue // gone meanwhile
				}
				seen[m[1]] = ClusterGuest{Node: node.Name(), Type: typ, Stamp: info.ModTime().UnixNano()}
			}
		}
	}

	changed := false
	for id, g := range seen {
		old, ok := s.VMs[id]
		if ok && old.Node == g.Node && old.Type == g.Type && old.Stamp == g.Stamp {
			g.Version = old.Version
			seen[id] = g
			continue
		}
		s.VMList++
		g.Version = s.VMList
		changed = true
		seen[id] = g
	}
	for id := range s.VMs {
		if _, ok := seen[id]; !ok {
			s.VMList++
			changed = true
		}
	}

	if st, err := os.Stat(filepath.Join(dir, "storage.cfg")); err == nil && st.ModTime().UnixNano() != s.StorageTime {
		s.Storage++
		s.StorageTime = st.ModTime().UnixNano()
		changed = true
	}

	if _, err := os.Stat(filepath.Join(dir, ".vmlist")); err == nil && !changed {
		return nil
	}
	s.VMs = seen
	err = errors.Join(
		ReplaceFile(filepath.Join(dir, ".vmlist"), []byte(s.formatVMList()), 0o640),
		ReplaceFile(filepath.Join(dir, ".version"), []byte(s.formatVersions()), 0o640))
	if err != nil {
		return err
	}

	// The state is written last, so that the next refresh repeats the work of a program that was killed.
	return s.write(dir)
}

func (s *ClusterState) formatVMList() string {
	var b strings.Builder
	fmt.Fprintf(&b, "{\n\"version\": %d", s.VMList)
	if len(s.VMs) > 0 {
		b.WriteString(",\n\"ids\": {\n")
		for i, id := range SortedIDs(s.VMs) {
			if i > 0 {
				b.WriteString(",\n")
			}
			g := s.VMs[id]
			fmt.Fprintf(&b, "%q: { \"node\": %q, \"type\": %q, \"version\": %d }", id, g.Node, g.Type, g.Version)
		}
		b.WriteString("}")
	}
	b.WriteString("\n\n}\n")
	return b.String()
}

// versionedFiles are the files .version counts besides .vmlist and storage.cfg.
var versionedFiles = strings.Fields(`user.cfg domains.cfg notifications.cfg priv/notifications.cfg
	priv/shadow.cfg priv/acme/plugins.cfg priv/tfa.cfg priv/token.cfg priv/wg-keys.cfg datacenter.cfg vzdump.cron vzdump.conf
	jobs.cfg ha/crm_commands ha/manager_status ha/resources.cfg ha/rules.cfg ha/groups.cfg ha/fence.cfg
	status.cfg replication.cfg ceph.conf sdn/vnets.cfg sdn/zones.cfg sdn/controllers.cfg sdn/subnets.cfg
	sdn/ipams.cfg sdn/mac-cache.json sdn/pve-ipam-state.json sdn/dns.cfg sdn/fabrics.cfg sdn/route-maps.cfg
	sdn/prefix-lists.cfg sdn/.running-config virtual-guest/cpu-models.conf virtual-guest/profiles.cfg
	firewall/cluster.fw mapping/directory.cfg mapping/pci.cfg mapping/usb.cfg`)

func (s *ClusterState) formatVersions() string {
	var b strings.Builder
	fmt.Fprintf(&b, "{\n\"starttime\": %d,\n\"clinfo\": %d,\n\"vmlist\": %d,\n", s.Start, max(s.Config-1, 0), s.VMList)
	fmt.Fprintf(&b, "\"corosync.conf\": 1,\n\"corosync.conf.new\": 1,\n\"storage.cfg\": %d,\n", s.Storage)
	for _, f := range versionedFiles {
		fmt.Fprintf(&b, "%q: 1,\n", f)
	}

	b.WriteString("\"kvstore\": {\n")
	for i, n := range s.Nodes {
		end := "}"
		if i < len(s.Nodes)-1 {
			end = "},"
		}
		fmt.Fprintf(&b, "%q: {\n\"tasklist\": 1,\n\"kv/version-info\": 1%s\n", n.Name, end)
	}
	b.WriteString("}\n}\n")
	return b.String()
}

// SortedIDs returns the VMIDs that are the keys of a map, by number.
func SortedIDs[V any](m map[string]V) []string {
	ids := make([]string, 0, len(m))
	for id := range m {
		ids = append(ids, id)
	}
	slices.SortFunc(ids, func(a, b string) int {
		x, _ := strconv.Atoi(a)
		y, _ := strconv.Atoi(b)
		return x - y
	})
	return ids
}

// Refresh makes .vmlist and .version agree with the guests' files in a cluster
// file system, after someone changed them by hand.
func Refresh(pmxcfsDir string) error {
	unlock, err := LockFile(filepath.Join(pmxcfsDir, ".lab.lock"))
	if err != nil {
		return err
	}
	defer unlock()
	s, err := ReadClusterState(pmxcfsDir)
	if err != nil {
		return err
	}
	return s.refresh(pmxcfsDir)
}

// IsPmxcfsMounted reports whether pmxcfs runs on this host: else /etc/pve is empty.
func (h *Node) IsPmxcfsMounted() bool {
	entries, err := os.ReadDir(h.Path("etc/pve"))
	return err == nil && len(entries) > 0
}

// Quorate reports whether the cluster has a quorum.
func (h *Node) Quorate() bool {
	s, err := ReadClusterState(h.Pmxcfs())
	return err == nil && s.Quorate && s.hasVote(h.cfg.NodeName)
}

// LocateGuest returns the node and type of a guest anywhere in the cluster.
func (h *Node) LocateGuest(vmid string) (ClusterGuest, bool) {
	s, err := ReadClusterState(h.Pmxcfs())
	if err != nil {
		return ClusterGuest{}, false
	}
	g, ok := s.VMs[vmid]
	return g, ok
}

// ConfPath returns where the configuration of a VM of this node is.
func (h *Node) ConfPath(vmid string) string { return h.nodeDir("qemu-server", vmid+".conf") }

// WritePVE replaces a file in /etc/pve as pmxcfs clients do: beside, then
// renamed. name is as seen from /etc/pve. Without quorum it is refused.
func (h *Node) WritePVE(name string, data []byte) error {
	tmp := fmt.Sprintf("%s.tmp.%d", name, os.Getpid())
	if !h.Quorate() {
		return fail.With(2, "unable to open file '/etc/pve/%s' - Permission denied", tmp)
	}
	// Not through the host's /etc/pve: a file there can be a link, which the rename
	// would replace.
	if err := os.WriteFile(filepath.Join(h.Pmxcfs(), tmp), data, 0o640); err != nil {
		return fail.With(2, "unable to open file '/etc/pve/%s' - %s", tmp, fail.Errno(err))
	}
	if err := os.Rename(filepath.Join(h.Pmxcfs(), tmp), filepath.Join(h.Pmxcfs(), name)); err != nil {
		return fail.With(2, "close (rename) atomic file '/etc/pve/%s' failed: %s", name, fail.Errno(err))
	}
	return Refresh(h.Pmxcfs())
}

// RemovePVE removes a file from /etc/pve. Without quorum it is refused.
func (h *Node) RemovePVE(name string) error {
	if !h.Quorate() {
		return fail.With(2, "unable to open file '/etc/pve/%s' - Permission denied", name)
	}
	if err := os.Remove(h.Path("etc/pve", name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return Refresh(h.Pmxcfs())
}

// CheckQuorum returns an error without quorum. create and start call it first.
func (h *Node) CheckQuorum() error {
	if !h.Quorate() {
		return fail.With(2, "cluster not ready - no quorum?")
	}
	return nil
}

// KnowsNode reports whether a node belongs to the cluster.
func (r *Call) KnowsNode(node string) bool {
	s, err := ReadClusterState(r.Pmxcfs())
	return err == nil && slices.ContainsFunc(s.Nodes, func(n clusterNode) bool { return n.Name == node })
}
