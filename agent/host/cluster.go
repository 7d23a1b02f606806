package host

import (
	"os"

	homelabv1 "github.com/homeiac/homelab/gen/homelab/v1"
	"github.com/homeiac/homelab/internal/fact"
	"github.com/homeiac/homelab/internal/pve/parse"
)

// observeCluster fills in the state of pve-cluster, the node name and the PVE cluster. An empty /etc/pve
// means that pmxcfs is not mounted, not that the host has no guests.
func (h *Host) observeCluster(o *homelabv1.Observation) {
	unknown := func(reason string) {
		o.PveCluster = fact.Unknownf("%s", reason)
		o.Quorate = fact.Unknownf("%s", reason)
	}

	o.NodeName, _ = h.readText("etc/hostname")
	entries, err := os.ReadDir(h.Path("etc/pve"))
	if err != nil {
		unknown(h.errorText(err))
		return
	}
	if len(entries) == 0 {
		o.PveCluster = fact.Nof("/etc/pve is empty: pve-cluster is not running (systemctl status pve-cluster)")
		o.Quorate = fact.Unknownf("pve-cluster is not running")
		return
	}

	data, err := readFile(h.Path("etc/pve/.members"))
	if err != nil {
		unknown(h.errorText(err))
		return
	}
	m, err := parse.ReadMembers(data)
	if err != nil {
		unknown("/etc/pve: " + err.Error())
		return
	}

	o.PveCluster = fact.Yes("")
	o.NodeName = m.NodeName
	if m.Cluster == "" {
		o.Quorate = fact.Yes("no PVE cluster")
		// When corosync is down, .members looks like that of a standalone node.
		if _, err := os.Stat(h.Path("etc/pve/corosync.conf")); err == nil {
			o.Quorate = fact.Nof("corosync is not running (systemctl status corosync)")
		}
		return
	}

	o.PveClusterName = m.Cluster
	if corosync, err := readFile(h.Path("etc/pve/corosync.conf")); err == nil {
		o.LacksQdevice = parse.QDevice(corosync) == ""
	}
	if m.Quorate {
		o.Quorate = fact.Yes("")
	} else {
		o.Quorate = fact.Nof("this host has no quorum in PVE cluster %s (pvecm status)", m.Cluster)
	}
	for _, n := range m.Nodes {
		o.PveNodes = append(o.PveNodes, &homelabv1.PveNode{Name: n.Name, Online: n.Online, Address: n.Address})
	}
}
